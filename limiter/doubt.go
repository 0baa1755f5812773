package limiter

import "sluice/limiter/internal/doubt"

// The messages of [Config.CallDebit]. Their fields are documented in package doubt.
type (
	// Debit asks a node to pay units from its part of the shares that are lost or out of reach.
	Debit = doubt.Debit
	// Receipt is the answer to a Debit.
	Receipt = doubt.Receipt
)

// Doubt says what a node has admitted from shares of rates that are lost or out of reach. See [Config.ServeInDoubt].
type Doubt struct {
	// Units counts from the start of the process. A request under several rates counts once.
	Units uint64
	// SinceMillis is when the node began to admit such units, in Unix milliseconds. It is 0 after a minute without any.
	SinceMillis int64
}

// Doubt returns what this node has admitted in doubt.
func (l *Limiter) Doubt() (d Doubt) {
	d.Units, d.SinceMillis = l.doubt.Admitted()
	return d
}

// ApplyDebit answers a peer's [Config.CallDebit].
func (l *Limiter) ApplyDebit(d Debit) Receipt {
	// A peer whose clock is far ahead would end this node's counts early.
	now, slack := l.instant().Millis, l.ledger.SlackMillis
	if d.Units > 0 && (d.Millis > now+slack || d.Millis < now-slack) {
		d.Millis = now
	}
	return l.doubt.Counts.Apply(d)
}
