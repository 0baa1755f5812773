package tokenbucket_test

import (
	"math/big"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// tokenModel is a token bucket of one node in exact arithmetic. It counts in fractions of a milliunit: a milliunit has as many
// fractions as the window has nanoseconds.
type tokenModel struct {
	content      *big.Int // in fractions of a milliunit; nil for an unused bucket
	at           int64
	limit, burst int64
	touched      int64 // when something was last taken, or tried to be, by what limit; and the greatest burst since it was full
	touchedLimit int64
	highest      int64
	nanos        int64
}

func (m *tokenModel) parts(units int64) *big.Int {
	return new(big.Int).Mul(big.NewInt(units*rule.Unit), big.NewInt(m.nanos))
}

// live brings it up to now by rule. Where the rule changed, the lower of both counts for the time since; a bucket of which
// nothing is missing is full by the new one at once.
func (m *tokenModel) live(now int64, rl rule.Rule) {
	if m.content != nil {
		m.accrue(now, min(m.limit, rl.Limit), min(m.burst, rl.Burst))
		if rl.Burst >= m.burst {
			m.settle()
		}
		if changed := m.limit != rl.Limit || m.burst != rl.Burst; changed && m.overdue() {
			m.content = nil
		}
	}
	m.at, m.limit, m.burst = now, rl.Limit, rl.Burst
	if m.content != nil {
		m.highest = max(m.highest, rl.Burst)
		m.settle()
	}
}

func (m *tokenModel) accrue(now, limit, burst int64) {
	gained := new(big.Int).Mul(big.NewInt(now-m.at), big.NewInt(limit*rule.Unit))
	m.content.Add(m.content, gained)
	if most := m.parts(burst); m.content.Cmp(most) > 0 {
		m.content = most
	}
	m.at = now
}

func (m *tokenModel) settle() {
	if m.content != nil && m.burst == m.highest && m.content.Cmp(m.parts(m.burst)) == 0 {
		m.content = nil
	}
}

// overdue: so long nothing was taken that the greatest burst would be back.
func (m *tokenModel) overdue() bool {
	gone := new(big.Int).Mul(big.NewInt(m.at-m.touched), big.NewInt(m.touchedLimit*rule.Unit))
	return gone.Cmp(m.parts(m.highest)) >= 0
}

func (m *tokenModel) held() *big.Int {
	if m.content == nil {
		return m.parts(m.burst)
	}
	return new(big.Int).Set(m.content)
}

func (m *tokenModel) take(units int64) bool {
	held := m.held()
	if held.Cmp(m.parts(units)) < 0 {
		return false
	}
	if m.content == nil {
		m.highest = m.burst
	}
	m.content, m.touched, m.touchedLimit = held.Sub(held, m.parts(units)), m.at, m.limit
	return true
}

func (m *tokenModel) giveBack(units int64) {
	m.content.Add(m.content, m.parts(units))
	m.settle()
}

// forget is what a sweep may do.
func (m *tokenModel) forget(now int64) {
	if m.content == nil {
		return
	}
	m.accrue(now, m.limit, m.burst)
	if m.settle(); m.content != nil && m.overdue() {
		m.content = nil
	}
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
			for _, m := range models {
				m.forget(now)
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
				models[b].live(now, rules[b])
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
	if v.Outcome != want || v.Remaining != remaining || v.Limit != rl.Limit || v.ResetAt != full || v.RetryAfter != retry || v.Waited {
		t.Fatalf("at %+v: %+v of %+v, want outcome %d, %d remaining, full at %d, retry after %d", at, v, rl, want, remaining, full, retry)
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
