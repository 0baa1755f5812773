package ledger_test

import (
	"maps"
	"slices"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// model is a limiter of one node with unlimited memory and exact arithmetic: what the ledger must do where nothing is
// shared. It keeps every count it ever made.
type model struct {
	used map[modelKey]int64
	sent []modelRequest
}

type modelRequest struct {
	bucket   int
	ms, cost int64
}

type modelKey struct {
	bucket int
	n      int64
}

func modelParts(rl rule.Rule) int64 {
	return 1 + 15*int64(sim.Btoi(rl.Algorithm == rule.SlidingWindow))
}

func modelPart(rl rule.Rule, ms int64) int64 { return ms * modelParts(rl) / (rl.Window * 1000) }

// passes reports whether cost more units fit every window that holds subwindow n. A clock that stepped back has used later subwindows.
func (m *model) passes(b int, rl rule.Rule, n, cost int64) bool {
	left := m.left(b, rl, n)
	for end := n + 1; end < n+modelParts(rl) && left >= cost; end++ {
		left += m.used[modelKey{b, end - modelParts(rl)}] - m.used[modelKey{b, end}]
	}
	return left >= cost
}

// left is the limit less what the window up to subwindow n holds.
func (m *model) left(b int, rl rule.Rule, n int64) int64 {
	left := rl.Limit
	for i := range modelParts(rl) {
		left -= m.used[modelKey{b, n - i}]
	}
	return left
}

// keeps reports whether the bucket's client stays within its limit with cost more units at ms, the latest time so far. It ignores subwindows.
func (m *model) keeps(b int, rl rule.Rule, ms, cost int64) bool {
	for _, s := range m.sent {
		if s.bucket == b && s.ms > ms-rl.Window*1000 {
			cost += s.cost
		}
	}
	return cost <= rl.Limit
}

// checkModel drives a ledger and the model with the same steps and compares every answer.
func checkModel(t *testing.T, data []byte) {
	s := &sim.Script{Data: data}
	rules := make([]rule.Rule, 1+s.Below(3))
	for i := range rules {
		rules[i] = rule.Rule{Limit: s.Limit(), Window: sim.ModelWindows[s.Below(int64(len(sim.ModelWindows)))], Algorithm: rule.Algorithm(1 + s.Below(2))}
	}
	ids := make([]rule.BucketID, len(rules))
	for i := range ids {
		ids[i] = rule.NewBucketID(&[16]byte{1}, "p", rules[i], []byte{byte(i)})
	}
	l := sim.NewTestLedger("a", 1)
	l.UnpackedPerShard = int(s.Below(2)) // none: everything is packed after every step
	m := &model{used: map[modelKey]int64{}}
	now, latest := int64(sim.TestStart), int64(sim.TestStart)
	st := rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1, Nodes: []string{"a"}}}}
	type taken struct {
		charges []rule.Charge
		on      []int
		ms      int64
		resets  []uint64 // of each bucket, before it was taken
	}
	l.SetState(st)
	resets, generation := make([]uint64, len(rules)), uint64(0)
	var done []taken
	for len(s.Data) > 0 {
		switch s.Below(12) {
		case 0: // a clock that steps back, though never out of reach of what is kept
			now = max(now-s.Below(2000), latest-2000)
		case 1:
			now += s.Below(3 * rules[s.Below(int64(len(rules)))].Window * 1000)
		case 2: // to an edge
			w := rules[s.Below(int64(len(rules)))].Window * 1000
			now += w - now%w - s.Below(3)
		case 3:
			rules[s.Below(int64(len(rules)))].Limit = s.Limit()
		case 4:
			if len(done) > 0 {
				i := s.Below(int64(len(done)))
				r := done[i]
				done = append(done[:i:i], done[i+1:]...)
				w := func(i int) int64 { return rules[r.on[i]].Window * 1000 }
				kept := true // a window that is gone by now is nobody's business any more
				for i := range r.on {
					kept = kept && r.ms+w(i) > latest
				}
				if kept {
					l.Refund(r.charges)
					for i, b := range r.on {
						if r.resets[b] == resets[b] { // else a reset has forgotten it
							m.used[modelKey{b, modelPart(rules[b], r.ms)}] -= r.charges[i].Cost
						}
					}
				}
			}
		case 6: // a reset
			b := int(s.Below(int64(len(rules))))
			maps.DeleteFunc(m.used, func(k modelKey, _ int64) bool { return k.bucket == b })
			generation++
			resets[b] = generation
			st.Resets = slices.DeleteFunc(slices.Clone(st.Resets), func(r rule.Reset) bool { return r.Bucket == ids[b] })
			st.Resets = append(st.Resets, rule.Reset{Bucket: ids[b], Generation: resets[b]})
			l.SetState(st)
		case 5:
			for i := range l.Shards {
				l.SweepShard(&l.Shards[i], 64)
			}
		default:
			now += s.Below(50)
		}
		latest = max(latest, now)
		sim.Allow(l, rule.Instant{Millis: latest, Mono: latest * 1e6})
		charges, on := s.Charges(rules, ids)
		verdicts := make([]rule.Verdict, len(charges))
		// What the model says: a bucket may be named twice.
		want := rule.Admitted
		wants := make([]rule.Outcome, len(on))
		for i, b := range on {
			n := modelPart(rules[b], now)
			wants[i] = rule.Refused
			if m.passes(b, rules[b], n, charges[i].Cost) {
				wants[i] = rule.Admitted
				m.used[modelKey{b, n}] += charges[i].Cost
			}
			want = max(want, wants[i])
		}
		if want != rule.Admitted {
			for i, b := range on {
				if wants[i] == rule.Admitted {
					m.used[modelKey{b, modelPart(rules[b], now)}] -= charges[i].Cost
				}
			}
		}
		var out wire.Outbox
		got, pending := l.Take(rule.Instant{Millis: now, Mono: now * 1e6}, charges, verdicts, &table.Waiter{}, &out)
		if got != want || pending || len(out.To) > 0 {
			t.Fatalf("at %d: %+v: outcome %d (pending %v, %d packets), want %d", now, charges, got, pending, len(out.To), want)
		}
		for i, b := range on {
			if now == latest && verdicts[i].Outcome != rule.Admitted && m.keeps(b, rules[b], now, charges[i].Cost) {
				t.Fatalf("I6: at %d: %+v is refused to a client that keeps its limit", now, charges[i])
			}
			if wants[i] == rule.Admitted {
				m.sent = append(m.sent, modelRequest{b, now, charges[i].Cost})
			}
			m.checkVerdict(t, b, rules[b], now, charges[i].Cost, wants[i], verdicts[i], len(on) == 1 && now == latest)
		}
		if got == rule.Admitted {
			done = append(done, taken{charges, on, now, slices.Clone(resets)})
		}
	}
}

func (m *model) checkVerdict(t *testing.T, b int, rl rule.Rule, now, cost int64, want rule.Outcome, v rule.Verdict, alone bool) {
	t.Helper()
	n := modelPart(rl, now)
	remaining := max(m.left(b, rl, n), 0)
	if want == rule.Refused {
		remaining = min(remaining, cost-1)
	}
	if v.Outcome != want || v.Remaining != remaining || v.Limit != rl.Limit || v.RetryAfter > rl.Window || v.Waited {
		t.Fatalf("at %d: %+v of %+v, want outcome %d and %d remaining", now, v, rl, want, remaining)
	}
	if free := n + modelParts(rl); want == rule.Admitted && (modelPart(rl, v.ResetAt*1000) < free || modelPart(rl, v.ResetAt*1000-1000) >= free) {
		t.Fatalf("at %d: %+v of %+v, want the reset at the first second of part %d", now, v, rl, free)
	}
	if !alone || want == rule.Admitted || cost > rl.Limit {
		return
	}
	// RetryAfter is the least number of whole seconds after which it passes, if nobody else takes any.
	at := func(seconds int64) bool {
		return m.passes(b, rl, modelPart(rl, now+seconds*1000), cost)
	}
	if !m.passes(b, rl, modelPart(rl, v.ResetAt*1000), cost) || v.ResetAt > rule.CeilDiv(now, 1000)+v.RetryAfter {
		t.Fatalf("at %d: %+v of %+v: the reset is not when %d pass again", now, v, rl, cost)
	}
	if v.RetryAfter < 1 || !at(v.RetryAfter) || v.RetryAfter > 1 && at(v.RetryAfter-1) {
		t.Fatalf("at %d: %d of %+v passes again after %d seconds, says the ledger; the model: %v then, %v a second before",
			now, cost, rl, v.RetryAfter, at(v.RetryAfter), at(v.RetryAfter-1))
	}
}

func TestLedger_MatchesModel(t *testing.T) {
	t.Parallel()
	sim.RandomScripts(t, 11, checkModel)
}

// A single node must do what the model does, whatever is asked of it.
func FuzzLedgerModel(f *testing.F) {
	f.Add([]byte("sliding windows, one after another, and then some more of it"))
	f.Add([]byte{2, 7, 9, 3, 1, 5, 2, 2, 8, 4, 1, 9, 200, 30, 11, 2, 4, 0, 0, 99, 17, 3, 3, 3, 250, 6, 4, 4})
	sim.FuzzScripts(f, 13, checkModel)
}
