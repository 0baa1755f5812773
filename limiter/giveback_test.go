package limiter

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// A new node's share of a spent token bucket starts empty, although that node has spent nothing.
func TestGiveBack_ResetFillsTheShareOfANewNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 0, nil)
		c.names = []string{"old", "new"}
		c.state.Rosters[0].Nodes = c.names[:1]
		configure := func(_ int, cfg *Config) {
			cfg.Dir = t.TempDir()
			cfg.CallReturn = func(_ string, r Return) (Returned, error) { return c.node(1).ApplyReturn(r), nil }
		}
		old := c.open(t, 0, configure)
		passing := func(rl Rule, subject string) (n int64) {
			for outcome, _ := take(old, rl, subject, 1); outcome == Admitted; outcome, _ = take(old, rl, subject, 1) {
				n++
			}
			return n
		}
		var rules []Rule
		for burst := range int64(12) { // the smallest lie whole on one node
			rules = append(rules, Rule{Limit: burst + 1, Window: 3600, Algorithm: TokenBucket, Burst: burst + 1})
			passing(rules[burst], fmt.Sprint(burst))
		}
		c.state.Rosters = append(c.state.Rosters, Roster{Index: 2, FromMillis: c.clock.ms.Load() + 1000, Nodes: c.names, Whole: true})
		old.SetState(c.state)
		c.open(t, 1, configure)
		for range 10 {
			c.move(t, c.clock.ms.Load()+1000)
			time.Sleep(time.Second)
		}
		for i, rl := range rules {
			charge := Charge{Bucket: old.Bucket("p", rl, []byte(fmt.Sprint(i))), Rule: rl, Cost: AllUnits}
			if returned, passed := old.GiveBack(charge), passing(rl, fmt.Sprint(i)); returned != rl.Burst || passed != rl.Burst {
				t.Errorf("a burst of %d: %d units returned, and %d passed", rl.Burst, returned, passed)
			}
		}
	})
}
