package tokenbucket

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// This file keeps nodes from competing for the same tokens.
//
// If fractions of a token are spread over the nodes, any node may borrow them to make a whole token. During an attack, requests
// reach all nodes, so all nodes try. One node wins each token, and the requests at the other nodes have waited for nothing. A
// node that has lost therefore yields: it stops asking, unless so many tokens are available that no other node can be collecting
// them. The winner continues. When the winner gets no more requests, tokens pile up, and the next node with a request borrows
// them before they overflow.
//
// Yielding only decides when a node asks. It does not change how much a node may spend. A fixed order among the nodes would not
// work, because only the load balancer knows which node gets the next request.
//
// These figures come from the simulator, with a one-way delay of 1 ms and 4,000 requests a second for 15 s. A limit of 10 a
// second with a burst of 10 leaves at most 3 of 160 tokens unused on 3 to 20 nodes. At most 0.012 % of the refused requests wait
// on 3 nodes, and 0.29 % on 20 nodes. With a burst of 1, 116 to 141 of 151 tokens are used on 3 nodes, and 59 to 98 on 20 nodes.

const (
	// yieldNanos is how long a node leaves tokens to other nodes after its first loss. The pause doubles with each further
	// loss in a row.
	yieldNanos = int64(25e6)
	// maxYield bounds the pause, in nanoseconds, for buckets in which tokens do not pile up. Without the bound, a token that a
	// client wants could stay unused for a long time.
	maxYield = int64(150e6)
	// MaxLost is the number of losses in a row after which the pause stops doubling.
	MaxLost = 9
)

// yields reports whether this node should leave the peers' tokens to other nodes, because it has recently lost the competition
// for them. The request costs cost milliunits, and this node lacks need milliunits. The peers are estimated to hold sum
// milliunits, which would be enough. nanos is the length of the rule's window, and mono is the monotonic time.
func yields(tk *table.Tokens, rl *rule.Rule, cost, need, sum, nanos, mono int64) bool {
	tr := tk.Loans
	if tr == nil || tr.FailedBorrows == 0 {
		return false
	}
	margin := (rl.Burst*rule.Unit - cost) / 2
	if full := rl.Burst*rule.Unit - tk.Content - tk.Missing; margin > 0 && sum >= full-full/64 {
		// The peers are full. So no node is collecting tokens, and waiting would bring no more.
		return false
	}
	if mono >= tr.YieldTo {
		// The pause is over. Keep yielding only if the peers hold so little that another node seems to be collecting.
		return pilesUp(rl, cost, nanos) && sum < need+min(margin, cost)
	}
	rate := rl.Limit * rule.Unit
	more := min(rule.MulFloor(yieldPause(tr.FailedBorrows), rate, nanos), cost+rule.MulFloor(table.StaleNanos, rate, nanos))
	return margin <= 0 || sum < need+min(margin, more)
}

// pilesUp reports whether the bucket gains cost milliunits within a second, so that a node that yields soon finds more tokens. If
// tokens come more slowly, requests rarely compete. Yielding would then leave an available token unused until the next token
// arrives.
func pilesUp(rl *rule.Rule, cost, nanos int64) bool {
	return rule.MulFloor(int64(1e9), rl.Limit*rule.Unit, nanos) >= cost
}

// yieldPause returns the nanoseconds for which a node yields after it has lost this many times in a row. lost must be at least 1.
func yieldPause(lost uint8) int64 { return yieldNanos << (lost - 1) }

// lose notes that a request for cost milliunits has waited without success, and starts the period in which this node yields.
// jitter lengthens the period by jitter/256. It must differ between nodes, or nodes that lost together would compete again at the
// same moment.
func lose(tk *table.Tokens, rl *rule.Rule, cost, mono int64, jitter uint8) {
	tr := tk.EnsureLoans()
	tr.FailedBorrows = min(tr.FailedBorrows+1, MaxLost)
	pause := yieldPause(tr.FailedBorrows)
	if rl.Burst*rule.Unit-cost < 2 || !pilesUp(rl, cost, rl.Window*1e9) {
		pause = min(pause, maxYield)
	}
	tr.YieldTo = mono + pause + pause*int64(jitter)/256
}

// NoteLoss makes this node yield in each token bucket whose charge was refused after the node had tried to borrow for it. w is
// nil if the request may not wait any longer.
func (bs *Buckets) NoteLoss(charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, t rule.Instant) {
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != rule.Refused || c.Rule.Algorithm != rule.TokenBucket || !rule.ValidCharge(c) ||
			rule.TotalCost(charges, i) > rule.MaxAtOnce(&c.Rule) {
			continue
		}
		_, b := bs.BucketOf(c)
		if b == nil || b.Tokens == nil || b.Overflow || w == nil && (b.Tokens.Loans == nil || !borrowing(b.Tokens.Loans)) {
			continue
		}
		lose(b.Tokens, &c.Rule, rule.TotalCost(charges, i)*rule.Unit, t.Mono, uint8(rule.Mix64(rule.LowHash(&b.ID)^bs.SelfHash)))
	}
}

// NoteWin resets the count of losses in the charges' token buckets. The ledger calls it when a request is admitted after a wait.
func (bs *Buckets) NoteWin(charges []rule.Charge) {
	for i := range charges {
		if c := &charges[i]; c.Rule.Algorithm == rule.TokenBucket {
			if _, b := bs.BucketOf(c); b.Tokens.Loans != nil {
				b.Tokens.Loans.FailedBorrows = 0
			}
		}
	}
}

// borrowing reports whether this node has an unanswered ask for the bucket, or holds a borrowed lease.
func borrowing(tr *table.TokenLoans) bool {
	for i := range tr.Levels {
		if tr.Levels[i].AskSeq != 0 {
			return true
		}
	}
	return len(tr.In) > 0
}
