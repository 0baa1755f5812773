package tokenbucket_test

import (
	"math/big"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// tokenModel is a token bucket of one node in exact arithmetic. It counts in fractions of a milliunit: a milliunit has as many
// fractions as the window has nanoseconds.
//
// Under one rule it is exact. A bucket does not know when its rule has changed, so the model then only bounds the content: it is
// the burst less what was spent and has not been refilled, which lies between least and most.
type tokenModel struct {
	content      *big.Int // in fractions of a milliunit, like least and most
	least, most  *big.Int
	at           int64
	limit, burst int64 // 0 for an unused bucket
	spentLimit   int64 // the limit at the last spending
	nanos        int64
}

func (m *tokenModel) parts(units int64) *big.Int {
	return new(big.Int).Mul(big.NewInt(units*rule.Unit), big.NewInt(m.nanos))
}

func sum(a, b *big.Int) *big.Int { return new(big.Int).Add(a, b) }

// less returns a − b, or 0 if b is greater.
func less(a, b *big.Int) *big.Int { return greater(new(big.Int).Sub(a, b), new(big.Int)) }

func greater(a, b *big.Int) *big.Int {
	if a.Cmp(b) > 0 {
		return a
	}
	return b
}

func smaller(a, b *big.Int) *big.Int { return new(big.Int).Sub(sum(a, b), greater(a, b)) }

// refill returns what the bucket gains from m.at to now under the given limit.
func (m *tokenModel) refill(now, limit int64) *big.Int {
	return new(big.Int).Mul(big.NewInt(now-m.at), big.NewInt(limit*rule.Unit))
}

func (m *tokenModel) accrue(now int64) {
	gained := smaller(m.refill(now, m.limit), less(m.parts(m.burst), m.content))
	m.content = sum(m.content, gained)
	m.most = less(m.most, gained)
	m.least = less(m.least, m.refill(now, max(m.limit, m.spentLimit)))
	m.at = now
}

// reset makes m an unused bucket.
func (m *tokenModel) reset() {
	*m = tokenModel{nanos: m.nanos, content: new(big.Int), least: new(big.Int), most: new(big.Int)}
}

// live brings m up to the time "at" under rl. If the rule has changed, it checks the content of l's bucket, and adopts it.
func (m *tokenModel) live(t *testing.T, l *ledger.Ledger, id rule.BucketID, at rule.Instant, rl rule.Rule) {
	t.Helper()
	now, full := at.Mono, m.parts(rl.Burst)
	if m.limit == rl.Limit && m.burst == rl.Burst {
		m.accrue(now)
		return
	}
	content := full
	l.Explain(at, id, rl)
	if b := l.Shards[rule.ShardOf(&id)].Get(&id); b != nil && b.Tokens != nil {
		content = big.NewInt(b.Tokens.Content)
		content.Add(content.Mul(content, big.NewInt(m.nanos)), big.NewInt(b.Tokens.Frac))
	}
	slowest := m.refill(now, min(m.limit, rl.Limit))
	m.least = less(m.least, m.refill(now, max(m.limit, m.spentLimit)))
	m.most = sum(m.most, big.NewInt(m.nanos)) // A change may drop a fraction of a milliunit.
	// At worst the bucket was empty, and has refilled since. What was refilled under a lowered burst stays.
	lo := greater(less(full, m.most), smaller(slowest, m.parts(min(m.burst, rl.Burst))))
	kept := sum(m.content, slowest)
	if rl.Burst < m.burst {
		kept = sum(sum(less(m.content, m.parts(m.burst-rl.Burst)), slowest), m.parts(1)) // A lowering rounds to whole tokens.
	}
	hi := smaller(greater(less(full, m.least), kept), full)
	if content.Cmp(lo) < 0 || content.Cmp(hi) > 0 {
		t.Fatalf("%+v after %+v: the bucket holds %v fractions, want %v to %v", rl, m, content, lo, hi)
	}
	m.content, m.at, m.limit, m.burst = content, now, rl.Limit, rl.Burst
}

func (m *tokenModel) held() *big.Int { return new(big.Int).Set(m.content) }

func (m *tokenModel) take(units int64) bool {
	cost := m.parts(units)
	if m.content.Cmp(cost) < 0 {
		return false
	}
	m.content, m.least, m.most, m.spentLimit = less(m.content, cost), sum(m.least, cost), sum(m.most, cost), m.limit
	return true
}

func (m *tokenModel) giveBack(units int64) {
	cost := m.parts(units)
	m.content, m.least, m.most = sum(m.content, cost), less(m.least, cost), less(m.most, cost)
}

// swept follows a sweep of l, which may free the bucket once all that was spent has been refilled.
func (m *tokenModel) swept(t *testing.T, l *ledger.Ledger, id rule.BucketID, now int64) {
	t.Helper()
	if b := l.Shards[rule.ShardOf(&id)].Get(&id); b != nil {
		if b.Tokens != nil {
			m.accrue(b.Tokens.At) // The sweep may have refilled it under the old rule.
		}
		return
	}
	m.accrue(now)
	if m.least.Sign() > 0 {
		t.Fatalf("%+v was freed before it had refilled", m)
	}
	m.reset()
}

// after is how many nanoseconds it takes until units are there.
func (m *tokenModel) after(units int64) *big.Int {
	lack := m.parts(units)
	if lack.Sub(lack, m.held()); lack.Sign() <= 0 {
		return new(big.Int)
	}
	return ceilQuo(lack, big.NewInt(m.limit*rule.Unit))
}

func ceilQuo(a, b *big.Int) *big.Int {
	q, rest := new(big.Int).QuoRem(a, b, new(big.Int))
	if rest.Sign() > 0 {
		q.Add(q, big.NewInt(1))
	}
	return q
}

func tokenRule(s *sim.Script) rule.Rule {
	rl := rule.Rule{Limit: s.Limit(), Window: sim.ModelWindows[s.Below(int64(len(sim.ModelWindows)))], Algorithm: rule.TokenBucket}
	rl.Burst = max(s.Limit(), 1)
	return rl
}

func checkTokenModel(t *testing.T, data []byte) {
	s := &sim.Script{Data: data}
	rules := make([]rule.Rule, 1+s.Below(3))
	models := make([]*tokenModel, len(rules))
	ids := make([]rule.BucketID, len(rules))
	for i := range rules {
		rules[i] = tokenRule(s)
		ids[i] = rule.NewBucketID(&[16]byte{1}, "p", rules[i], []byte{byte(i)})
		models[i] = &tokenModel{nanos: rules[i].Window * 1e9}
		models[i].reset()
	}
	l := sim.NewTestLedger("a", 1)
	l.SetState(rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1, Nodes: []string{"a"}}}})
	now, wall := int64(1e9), int64(sim.TestStart)
	var out wire.Outbox
	for len(s.Data) > 0 {
		switch s.Below(10) {
		case 0: // the wall clock steps, and that brings no token
			wall = max(wall+s.Below(1_000_000)-500_000, sim.TestStart/2)
		case 1:
			now += s.Below(2*rules[s.Below(int64(len(rules)))].Window) * 1e9
		case 2:
			b := s.Below(int64(len(rules)))
			changed := tokenRule(s)
			rules[b].Limit, rules[b].Burst = changed.Limit, changed.Burst
		case 3:
			l.Tokens.Tick(rule.Instant{Millis: wall, Mono: now}, &out)
			for i := range l.Shards {
				l.SweepShard(&l.Shards[i], 64)
			}
			for i, m := range models {
				m.swept(t, l, ids[i], now)
			}
		default:
			now += s.Below(50_000_000)
		}
		at := rule.Instant{Millis: wall, Mono: now}
		charges, on := s.Charges(rules, ids)
		verdicts := make([]rule.Verdict, len(charges))
		want := rule.Admitted
		wants := make([]rule.Outcome, len(on))
		for i, b := range on {
			wants[i] = rule.Refused
			if rules[b].Limit > 0 {
				models[b].live(t, l, ids[b], at, rules[b])
				if models[b].take(charges[i].Cost) {
					wants[i] = rule.Admitted
				}
			}
			want = max(want, wants[i])
		}
		undo := want != rule.Admitted
		for i, b := range on {
			if undo && wants[i] == rule.Admitted {
				models[b].giveBack(charges[i].Cost)
			}
		}
		got, pending := l.Take(at, charges, verdicts, &table.Waiter{}, &out)
		if got != want || pending || len(out.To) > 0 {
			t.Fatalf("at %d: %+v: outcome %d (pending %v, %d packets), want %d", now, charges, got, pending, len(out.To), want)
		}
		for i, b := range on {
			checkTokenVerdict(t, models[b], rules[b], at, charges[i].Cost, rule.TotalCost(charges, i), wants[i], verdicts[i])
		}
		if got == rule.Admitted && s.Below(4) == 0 {
			// Given back at once, as if it had not been.
			l.Refund(charges)
			for i, b := range on {
				models[b].giveBack(charges[i].Cost)
			}
		}
	}
}

// A refused request waits for total, the sum of all its charges to the bucket.
func checkTokenVerdict(t *testing.T, m *tokenModel, rl rule.Rule, at rule.Instant, cost, total int64, want rule.Outcome, v rule.Verdict) {
	t.Helper()
	if rl.Limit == 0 {
		if v.Outcome != rule.Refused || v.Remaining != 0 || v.RetryAfter != rl.Window {
			t.Fatalf("a limit of 0: %+v", v)
		}
		return
	}
	remaining := new(big.Int).Quo(m.held(), m.parts(1)).Int64()
	retry := int64(0)
	if want == rule.Refused {
		remaining = min(remaining, cost-1)
		retry = max(clampRefill(m.after(min(total, rl.Burst)), 1e9), 1)
	}
	full := (at.Millis + clampRefill(m.after(rl.Burst), 1e6) + 999) / 1000
	if want == rule.Refused {
		full = (at.Millis + max(clampRefill(m.after(min(total, rl.Burst)), 1e6), 1) + 999) / 1000
	}
	switch {
	case v.Outcome != want:
		t.Fatalf("%+v at %+v: Outcome is %v, want %v", rl, at, v.Outcome, want)
	case v.Remaining != remaining:
		t.Fatalf("%+v at %+v: Remaining is %v, want %v", rl, at, v.Remaining, remaining)
	case v.Limit != rl.Limit:
		t.Fatalf("%+v at %+v: Limit is %v, want %v", rl, at, v.Limit, rl.Limit)
	case v.ResetAt != full:
		t.Fatalf("%+v at %+v: ResetAt is %v, want %v", rl, at, v.ResetAt, full)
	case v.RetryAfter != retry:
		t.Fatalf("%+v at %+v: RetryAfter is %v, want %v", rl, at, v.RetryAfter, retry)
	case v.Waited:
		t.Fatalf("%+v at %+v: Waited is true, want false", rl, at)
	}
}

// clampRefill is nanoseconds, at most MaxRefill, in units of per, rounded up.
func clampRefill(nanos *big.Int, per int64) int64 {
	if nanos.Cmp(big.NewInt(rule.MaxRefill)) > 0 {
		return rule.CeilDiv(rule.MaxRefill, per)
	}
	return rule.CeilDiv(nanos.Int64(), per)
}

func TestTokens_MatchModel(t *testing.T) {
	t.Parallel()
	sim.RandomScripts(t, 21, checkTokenModel)
}

// A single node must do what the model does, whatever is asked of it.
func FuzzTokensModel(f *testing.F) { sim.FuzzScripts(f, 23, checkTokenModel) }
