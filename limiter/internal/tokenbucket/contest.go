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
	// yieldNanos is how long a node stops asking for tokens after it has failed to borrow enough for a request. The pause doubles
	// with each further failure in a row.
	yieldNanos = int64(25e6)
	// maxYield is the longest pause, in nanoseconds, after a failure to borrow in a bucket where tokens cannot pile up. Such a
	// bucket refills slowly, or its burst covers only one request. A longer pause would only leave a wanted token unused.
	maxYield = int64(150e6)
	// MaxFailedBorrows is the number of consecutive failures to borrow after which a node's pause in borrowing stops doubling.
	MaxFailedBorrows = 9
)

// yields reports whether this node should leave the peers' tokens to other nodes, because it has recently failed to borrow them.
// The amounts are in milliunits, and the times in nanoseconds:
//   - "cost" is the request's cost, and "need" is the part of it that this node lacks.
//   - "sum" is what the peers are estimated to hold together. It is at least "need".
//   - "nanos" is the length of the rule's window, and "mono" is the monotonic time.
func yields(tk *table.Tokens, rl *rule.Rule, cost, need, sum, nanos, mono int64) bool {
	tr := tk.Loans
	if tr == nil || tr.FailedBorrows == 0 {
		return false
	}
	margin := (rl.Burst*rule.Unit - cost) / 2 // half of the tokens that can pile up beyond one request
	peersCapacity := rl.Burst*rule.Unit - tk.Content - tk.Missing
	if margin > 0 && sum >= peersCapacity-peersCapacity/64 {
		// The peers hold nearly all the tokens that they can. So no other node is borrowing from them, and waiting would bring no
		// more tokens.
		return false
	}
	if mono >= tr.YieldTo {
		// The pause after the last failure to borrow is over. Keep leaving the tokens to other nodes only if the peers hold so
		// few that another node seems to be borrowing them.
		return pilesUp(rl, cost, nanos) && sum < need+min(margin, cost)
	}
	rate := rl.Limit * rule.Unit
	gainedInPause := rule.MulFloor(yieldPause(tr.FailedBorrows), rate, nanos)
	gainedSinceReport := rule.MulFloor(table.StaleNanos, rate, nanos)
	more := min(gainedInPause, cost+gainedSinceReport)
	return margin <= 0 || sum < need+min(margin, more)
}

// pilesUp reports whether the bucket gains at least one request's cost (in milliunits) each second. The parameter nanos is the
// length of the rule's window. In such a bucket, a node that pauses its borrowing soon finds more tokens. In a slower bucket,
// nodes rarely compete for a token, so a pause would only leave that token unused.
func pilesUp(rl *rule.Rule, cost, nanos int64) bool {
	return rule.MulFloor(int64(1e9), rl.Limit*rule.Unit, nanos) >= cost
}

// yieldPause returns the number of nanoseconds for which a node stops asking for tokens. The parameter failures is the number of its
// consecutive failures to borrow, and must be at least 1.
func yieldPause(failures uint8) int64 { return yieldNanos << (failures - 1) }

// beginYield notes that a request with the given cost, in milliunits, has waited for a loan in vain. It starts a pause in which this
// node leaves the tokens to other nodes. The pause is lengthened by the fraction jitter/256. The jitter must differ between
// nodes, because nodes that failed together would otherwise compete again at the same moment.
func beginYield(tk *table.Tokens, rl *rule.Rule, cost, mono int64, jitter uint8) {
	tr := tk.EnsureLoans()
	tr.FailedBorrows = min(tr.FailedBorrows+1, MaxFailedBorrows)
	pause := yieldPause(tr.FailedBorrows)
	noMargin := rl.Burst*rule.Unit-cost < 2 // the margin in yields is half of this difference, rounded down
	if noMargin || !pilesUp(rl, cost, rl.Window*1e9) {
		pause = min(pause, maxYield)
	}
	tr.YieldTo = mono + pause + pause*int64(jitter)/256
}

// NoteFailedBorrow is called for a request that was refused although this node tried to borrow. It pauses the node's borrowing in
// each token bucket that refused the request, so that other nodes can get the tokens.
//
// The waiter w is nil if the request may not wait any longer. A bucket is then paused only if it has borrowed tokens or an
// unanswered request for a loan.
func (bs *Buckets) NoteFailedBorrow(charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, t rule.Instant) {
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != rule.Refused || c.Rule.Algorithm != rule.TokenBucket || !rule.ValidCharge(c) {
			continue
		}
		units := rule.TotalCost(charges, i)
		if units > rule.MaxAtOnce(&c.Rule) {
			continue // No loan could have helped, so the refusal is not a sign of competition.
		}
		_, b := bs.BucketOf(c)
		if b == nil || b.Tokens == nil || b.Overflow {
			continue
		}
		borrows := b.Tokens.Loans != nil && borrowing(b.Tokens.Loans)
		if w == nil && !borrows {
			continue
		}
		jitter := uint8(rule.Mix64(rule.LowHash(&b.ID) ^ bs.SelfHash))
		beginYield(b.Tokens, &c.Rule, units*rule.Unit, t.Mono, jitter)
	}
}

// ResetFailedBorrows ends the yielding in the charges' token buckets, after their request has waited for a loan. The shards must
// have stayed locked since Try admitted all the charges.
func (bs *Buckets) ResetFailedBorrows(charges []rule.Charge) {
	for i := range charges {
		if c := &charges[i]; c.Rule.Algorithm == rule.TokenBucket {
			if _, b := bs.BucketOf(c); b.Tokens.Loans != nil {
				b.Tokens.Loans.FailedBorrows = 0
			}
		}
	}
}

// borrowing reports whether this node holds borrowed tokens of the bucket, or has requested a loan and awaits the answer.
func borrowing(tr *table.TokenLoans) bool {
	for i := range tr.Peers {
		if tr.Peers[i].AskSeq != 0 {
			return true
		}
	}
	return len(tr.In) > 0
}
