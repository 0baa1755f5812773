package limiter

// Losses returns the losses that this node knows of, and that the replicated state does not show yet. Call it after each
// SetState, and commit the result to the log. Until then, the shares count as lost, but no other node knows why.
func (l *Limiter) Losses() []Loss { return l.ledger.Losses(l.instant()) }

// Shortfalls returns the parts of a limit that clients cannot use now, because they are lost or their node is silent. See
// [State.Shortfalls].
func (l *Limiter) Shortfalls(rule Rule) []Shortfall {
	t := l.instant()
	return l.ledger.View.Load().State.Shortfalls(rule, t.Millis, func(node string) bool {
		peer, known := l.ledger.Peers.Find(node)
		return node != l.cfg.NodeID && (!known || l.ledger.Peers.At(peer).Unheard(t.Mono))
	})
}
