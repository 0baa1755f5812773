package limiter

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
	// yieldNanos is how long a node leaves tokens to others. It doubles with each loss in a row, up to maxLost losses. If
	// tokens do not pile up meanwhile, yieldMost bounds it, so that a wanted token does not stay unused for long.
	yieldNanos, yieldMost = int64(25e6), int64(150e6)
	maxLost               = 9
	// staleNanos is how far what is known of others is behind: what they have spent since is not there.
	staleNanos = int64(20e6)
)

// yields reports whether this node leaves to the others what they are believed to hold: sum grains, which would do for need, what it
// lacks of units.
func (tk *tokens) yields(rule *Rule, units, need, sum, nanos, mono int64) bool {
	tr := tk.trade
	if tr == nil || tr.lost == 0 {
		return false
	}
	room := (rule.Burst*grains - units) / 2
	if full := rule.Burst*grains - tk.content - tk.room; room > 0 && sum >= full-full/64 {
		return false // the others are full: no node is gathering, and waiting brings no more
	}
	if mono >= tr.yieldTo {
		return pilesUp(rule, units, nanos) && sum < need+min(room, units) // whoever gathers leaves less than that
	}
	rate := rule.Limit * grains
	more := min(mulFloor(yieldPause(tr.lost), rate, nanos), units+mulFloor(staleNanos, rate, nanos))
	return room <= 0 || sum < need+min(room, more)
}

// pilesUp reports whether units come within a second, so that whoever yields finds more of them soon. If they come less often, few
// requests meet, and one that is there would wait for its like.
func pilesUp(rule *Rule, units, nanos int64) bool {
	return mulFloor(int64(1e9), rule.Limit*grains, nanos) >= units
}

func yieldPause(lost uint8) int64 { return yieldNanos << (lost - 1) }

// lose notes that a request waited without success for what others gathered. spread differs from node to node, or those that
// lost together would meet again.
func (tk *tokens) lose(rule *Rule, units, mono int64, spread uint8) {
	tr := tk.dealings()
	tr.lost = min(tr.lost+1, maxLost)
	pause := yieldPause(tr.lost)
	if rule.Burst*grains-units < 2 || !pilesUp(rule, units, rule.Window*1e9) {
		pause = min(pause, yieldMost)
	}
	tr.yieldTo = mono + pause + pause*int64(spread)/256
}

// contest notes a loss for each refused charge that had something to wait for.
func (l *tokenBuckets) contest(charges []Charge, verdicts []Verdict, w *waiter, t instant) {
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != Refused || c.Rule.Algorithm != TokenBucket || !validCharge(c) || asked(charges, i) > c.Rule.most() {
			continue
		}
		_, b := l.at(c)
		if b == nil || b.tok == nil || b.cell || w == nil && (b.tok.trade == nil || !b.tok.trade.gathers()) {
			continue
		}
		b.tok.lose(&c.Rule, asked(charges, i)*grains, t.mono, uint8(mix64(b.id.low()^l.selfHash)))
	}
}

// won notes that admitted charges waited for what they needed.
func (l *tokenBuckets) won(charges []Charge) {
	for i := range charges {
		if c := &charges[i]; c.Rule.Algorithm == TokenBucket {
			if _, b := l.at(c); b.tok.trade != nil {
				b.tok.trade.lost = 0
			}
		}
	}
}

// gathers reports whether anything was asked for that was not answered, or came and is not returned yet.
func (tr *tokenTrade) gathers() bool {
	for i := range tr.levels {
		if tr.levels[i].askSeq != 0 {
			return true
		}
	}
	return len(tr.in) > 0
}
