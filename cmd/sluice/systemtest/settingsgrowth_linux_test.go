package systemtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// dividedRoutes returns settings with 50 routes, 20 plans and 6 policies that divide the routes, or a multiple of each.
func dividedRoutes(times, limit int) string {
	var text strings.Builder
	names := make([][]string, 6*times)
	text.WriteString("routes = [\n")
	for i := range 50 * times {
		fmt.Fprintf(&text, "{name='r%d',path='/r%[1]d',rules=[{methods=['*']}]},\n", i)
		names[i%len(names)] = append(names[i%len(names)], fmt.Sprintf("'r%d'", i))
	}
	text.WriteString("]\nlimits.policies = [\n")
	for i, routes := range names {
		fmt.Fprintf(&text, "{name='p%d',by=['owner'],limit=%d,window='1m',routes=[%s]},\n", i, limit, strings.Join(routes, ","))
	}
	text.WriteString("]\n")
	for i := range 20 * times {
		fmt.Fprintf(&text, "plans.plan%d.limit=%d\n", i, 100+i)
	}
	return text.String()
}

func TestSettings_CostGrowsNoFasterThanTheirSize_Long(t *testing.T) {
	longtest.Skip(t)
	// cost returns the node's least processor time for a change of each policy's limit.
	cost := func(times int) time.Duration {
		c := harness.Control{Cluster: harness.StartInitCluster(t, 1), T: t}
		c.ApplySettings(t, dividedRoutes(times, 10))
		least := time.Hour
		for i := range 3 {
			least = min(least, processorTime(t, c.ProcessOf(1), func() { c.ApplySettings(t, dividedRoutes(times, 11+i)) }))
		}
		return least
	}
	small, large := cost(1), cost(10)
	if t.Log(small, large); large > 15*small {
		t.Errorf("ten times the routes, plans and policies take %.1f times as long, want at most 15", large.Seconds()/small.Seconds())
	}
}
