package limits

import (
	"math/bits"
	"sync/atomic"

	"sluice/limiter"
)

// seenRules is a sample of the rates that requests have used. Keys and checks bring their own rules, so no list of them exists.
// The sample has one rule for each algorithm and each power of two of the window. Such similar rules lose about the same part.
type seenRules struct {
	long  [4][64]atomic.Pointer[limiter.Rule]
	short atomic.Int64 // the longest window under a minute, in seconds
}

// note adds the rules of decided charges. It writes only if a place is empty, or if a loss has made another rule refuse.
func (s *seenRules) note(charges []limiter.Charge, verdicts []limiter.Verdict) {
	for i := range charges {
		c := &charges[i]
		if c.Rule.Window < 60 && c.Rule.Window > s.short.Load() {
			s.short.Store(c.Rule.Window) // if two requests race, the next one corrects it
		}
		if c.Rule.Window < 60 || !c.Quota.IsZero() || c.ResumeIfLost { // shorter windows recover before an operator could react
			continue
		}
		place := &s.long[c.Rule.Algorithm%4][bits.Len64(uint64(c.Rule.Window))%64]
		if old := place.Load(); old == nil && c.Rule.Limit > 0 || old != nil && verdicts[i].Reason == limiter.ReasonLost && old.Window != c.Rule.Window {
			place.Store(new(c.Rule))
		}
	}
}

// RulesSeen returns a sample of the rates with windows of a minute or more that requests have used since this node's start.
func (l *Limits) RulesSeen() (rules []limiter.Rule) {
	for i := range l.seen.long {
		for j := range l.seen.long[i] {
			if rule := l.seen.long[i][j].Load(); rule != nil {
				rules = append(rules, *rule)
			}
		}
	}
	return rules
}

// ShortWindowSeen returns the longest window under a minute that requests have used since this node's start, in seconds, or 0.
func (l *Limits) ShortWindowSeen() int64 { return l.seen.short.Load() }
