package limiter

import "sluice/limiter/internal/rule"

// The types that describe lost shares. Their fields and methods are documented in package rule.
type (
	// Loss says which counters of a node are missing.
	Loss = rule.Loss
	// Mark stands for an ended process of a node, in a Loss.
	Mark = rule.Mark
	// Jump says which counters a node has dropped before its clock jumped back, in a Loss.
	Jump = rule.Jump
	// Shortfall is a part of a limit that clients cannot use now.
	Shortfall = rule.Shortfall
	// Holding is the part of a limit that one node holds.
	Holding = rule.Holding
)

// ReasonUnreachable is a reason for Undecided: this node reaches none of the nodes that hold the remaining units.
const ReasonUnreachable = rule.ReasonUnreachable

// Losses returns the losses that this node knows of, and that the replicated state does not show yet. Call it after each
// SetState, and commit the result to the log. Until then, the shares count as lost, but no other node knows why.
func (l *Limiter) Losses() []Loss { return l.ledger.Losses(l.instant()) }

// Incarnation returns the number of this process.
func (l *Limiter) Incarnation() uint64 { return l.ledger.Inc }

// HeardOf returns what this node has heard of another node's spending, for Learn on the node that holds its share. incarnation is
// that node's number. The result has not much more than maxBytes.
func (l *Limiter) HeardOf(node string, incarnation uint64, maxBytes int) []byte {
	return l.ledger.HeardOf(l.instant(), node, incarnation, maxBytes)
}

// Learn subtracts a result of HeardOf from the share that a restore gives back. The node is this one, or a removed node whose share it
// has inherited. Call Learn before the loss is in the log, and from one goroutine at a time.
func (l *Limiter) Learn(node string, heard []byte) {
	l.ledger.Learn(l.instant(), node, heard)
	l.wakeGossip()
}

// Shortfalls returns the parts of a limit that clients cannot use now, because they are lost or their node is silent. See
// [State.Shortfalls].
func (l *Limiter) Shortfalls(rl Rule) []Shortfall {
	t := l.instant()
	return l.ledger.View.Load().State.Shortfalls(rl, t.Millis, func(node string) bool {
		peer, known := l.ledger.Peers.Find(node)
		return node != l.cfg.NodeID && (!known || l.ledger.Peers.At(peer).Unheard(t.Mono))
	})
}
