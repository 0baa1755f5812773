package rule

// StandIn says which node lends the shares of a stopped node.
type StandIn struct {
	// Node is the ID of the node that stopped.
	Node string
	// Incarnation is the number of the process that stopped.
	Incarnation uint64
	// Holder is the ID of the stand-in. It is "" once the shares of that process may no longer be lent.
	Holder string
	// UntilMillis is a time in Unix milliseconds. A stand-in lends nothing in a window that begins then or later.
	UntilMillis int64
	// Long is true if the stand-in also lends from windows that are not [Span.Short]. That needs level 16.
	Long bool
}

// Moves reports whether the stand-in takes over buckets of this kind. Token buckets with a long window stay in the files of the stopped
// node, because only its token file proves which of them are full.
func (in StandIn) Moves(span Span, alg Algorithm) bool {
	return span.Short() || in.Long && alg != TokenBucket
}

// Short reports whether the window lasts a minute or less. Little is lost with the counters of such a window.
func (w Span) Short() bool { return int64(w) <= RecordedMillis }

// StandInFor returns the newest StandIn of a node, or the zero value if the node has had none.
func (s *State) StandInFor(node string) StandIn {
	for _, in := range s.StandIns {
		if in.Node == node {
			return in
		}
	}
	return StandIn{}
}

// Revoked reports whether no stand-in may lend the shares of this process of a node any longer.
func (s *State) Revoked(node string, incarnation uint64) bool {
	in := s.StandInFor(node)
	superseded := in.Incarnation > incarnation
	ended := in.Incarnation == incarnation && in.Holder == ""
	return superseded || ended || s.leaveOf(node) != nil
}

// outOfReach reports whether a node's shares of a rule, which holder has now, are out of reach. It allows for a stand-in. The function silent reports
// whether a node does not answer.
func (s *State) outOfReach(node, holder string, rl *Rule, silent func(node string) bool) bool {
	if in := s.StandInFor(holder); in.Holder != "" {
		inherited := node != holder // a stand-in gets no handoffs, so it cannot know what is left of such a share
		return inherited || !in.Moves(SpanOf(rl.Window), rl.Algorithm) || silent(in.Holder)
	}
	return silent(holder)
}
