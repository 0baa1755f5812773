package status

import (
	"context"
	"fmt"
	"slices"

	"sluice/node/datadir"
)

// addCrowding adds to a status the customers who fill the room for buckets, debts or quotas.
func (a *Collector) addCrowding(ctx context.Context, s survey, members []datadir.Member) {
	answering := slices.DeleteFunc(slices.Clone(members), func(m datadir.Member) bool { return s.seen[m.ID].Err != nil })
	s.Crowding = a.crowding.Survey(ctx, answering)
}

// crowdingCustomers names only ids in its advice, so that no text that a user chose becomes part of a command.
func (v survey) crowdingCustomers() (causes []cause) {
	for _, c := range v.Crowding {
		held := fmt.Sprintf("%d buckets and %d debts", c.Buckets, c.Debts)
		if c.Quotas > 0 {
			held = fmt.Sprintf("%d quotas, %s", c.Quotas, held)
		}
		do := advice("if the requests of %s are a flood, stop it, then run `sluice limits free %[1]s`; otherwise raise limits.max_buckets (docs/operate/runbook.md)", c.Customer.ID)
		if c.Quotas > c.Buckets+c.Debts {
			do = advice("if the requests of %s are a flood, stop it; otherwise raise limits.max_allowances", c.Customer.ID)
		}
		text := fmt.Sprintf("the customer %s has used up its capacity on %d of %d nodes, with %s: its requests that need more may be refused",
			c.Customer, len(c.Nodes), len(v.Nodes), held)
		causes = append(causes, cause{text: text, advice: do})
	}
	return causes
}
