package tokenbucket

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// If a token lies in pieces, any node may gather them, and an attack asks all nodes. For each token one node wins, and the
// requests at the others have waited for nothing. So a node that lost leaves the next tokens to others, unless there are so
// many that no other node can be gathering them. The winner continues. When it gets no more requests, tokens pile up, and the
// next node with a request gathers them before any overflow.
//
// Yielding only decides when to ask; it changes no right. A fixed order of gatherers would not work, because only the load
// balancer knows which node gets the next request.
//
// In the simulator (1 ms one way, 4,000 requests a second for 15 s), a limit of 10 a second with a burst of 10 leaves at most 3
// of 160 tokens unused on 3 to 20 nodes. At most 0.012 % of the refusals wait on 3 nodes, and 0.29 % on 20. With a burst of 1,
// 116 to 141 of 151 tokens are used on 3 nodes, and 59 to 98 on 20.

const (
	// yieldNanos is how long a node leaves tokens to others. It doubles with each loss in a row, up to MaxLost losses. If
	// tokens do not pile up meanwhile, maxYield bounds it, so that a wanted token does not stay unused for long.
	yieldNanos, maxYield = int64(25e6), int64(150e6)
	MaxLost              = 9
)

// yields reports whether this node leaves to the others what they are believed to hold: sum grains, which would do for need, what it
// lacks of units.
func yields(tk *table.Tokens, rl *rule.Rule, units, need, sum, nanos, mono int64) bool {
	tr := tk.Loans
	if tr == nil || tr.Lost == 0 {
		return false
	}
	room := (rl.Burst*rule.Unit - units) / 2
	if full := rl.Burst*rule.Unit - tk.Content - tk.Missing; room > 0 && sum >= full-full/64 {
		return false // the others are full: no node is gathering, and waiting brings no more
	}
	if mono >= tr.YieldTo {
		return pilesUp(rl, units, nanos) && sum < need+min(room, units) // whoever gathers leaves less than that
	}
	rate := rl.Limit * rule.Unit
	more := min(rule.MulFloor(yieldPause(tr.Lost), rate, nanos), units+rule.MulFloor(table.StaleNanos, rate, nanos))
	return room <= 0 || sum < need+min(room, more)
}

// pilesUp reports whether units come within a second, so that whoever yields finds more of them soon. If they come less often, few
// requests meet, and one that is there would wait for its like.
func pilesUp(rl *rule.Rule, units, nanos int64) bool {
	return rule.MulFloor(int64(1e9), rl.Limit*rule.Unit, nanos) >= units
}

func yieldPause(lost uint8) int64 { return yieldNanos << (lost - 1) }

// lose notes that a request waited without success for what others gathered. spread differs from node to node, or those that
// lost together would meet again.
func lose(tk *table.Tokens, rl *rule.Rule, units, mono int64, spread uint8) {
	tr := tk.EnsureLoans()
	tr.Lost = min(tr.Lost+1, MaxLost)
	pause := yieldPause(tr.Lost)
	if rl.Burst*rule.Unit-units < 2 || !pilesUp(rl, units, rl.Window*1e9) {
		pause = min(pause, maxYield)
	}
	tr.YieldTo = mono + pause + pause*int64(spread)/256
}

// NoteLoss notes a loss for each refused charge that had something to wait for.
func (bs *Buckets) NoteLoss(charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, t rule.Instant) {
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != rule.Refused || c.Rule.Algorithm != rule.TokenBucket || !rule.ValidCharge(c) || rule.TotalCost(charges, i) > rule.MaxAtOnce(&c.Rule) {
			continue
		}
		_, b := bs.BucketOf(c)
		if b == nil || b.Tokens == nil || b.Overflow || w == nil && (b.Tokens.Loans == nil || !borrowing(b.Tokens.Loans)) {
			continue
		}
		lose(b.Tokens, &c.Rule, rule.TotalCost(charges, i)*rule.Unit, t.Mono, uint8(rule.Mix64(rule.LowHash(&b.ID)^bs.SelfHash)))
	}
}

// NoteWin notes that admitted charges waited for what they needed.
func (bs *Buckets) NoteWin(charges []rule.Charge) {
	for i := range charges {
		if c := &charges[i]; c.Rule.Algorithm == rule.TokenBucket {
			if _, b := bs.BucketOf(c); b.Tokens.Loans != nil {
				b.Tokens.Loans.Lost = 0
			}
		}
	}
}

// borrowing reports whether anything was asked for that was not answered, or came and is not returned yet.
func borrowing(tr *table.TokenLoans) bool {
	for i := range tr.Levels {
		if tr.Levels[i].AskSeq != 0 {
			return true
		}
	}
	return len(tr.In) > 0
}
