package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/explain"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/datadir"
)

func (a *Server) freeLimits(r *http.Request, in adminapi.FreeCustomer) (adminapi.FreedCustomer, error) {
	return a.crowding.Free(r.Context(), adminhttp.Operator(r), in.Subject)
}

// addCrowding adds to a status the customers who fill the room for buckets, debts or quotas.
func (a *Server) addCrowding(ctx context.Context, s survey, members []datadir.Member) {
	answering := slices.DeleteFunc(slices.Clone(members), func(m datadir.Member) bool { return s.seen[m.ID].Err != nil })
	s.Crowding = a.crowding.Survey(ctx, answering)
	for _, c := range s.Crowding {
		held := fmt.Sprintf("%d buckets and %d debts", c.Buckets, c.Debts)
		if c.Quotas > 0 {
			held = fmt.Sprintf("%d quotas, %s", c.Quotas, held)
		}
		s.Problems = append(s.Problems, fmt.Sprintf("the customer %s has filled its room on %d of %d nodes, with %s: its requests that need more may be refused",
			c.Customer, len(c.Nodes), len(s.Nodes), held))
	}
}

// adviseCrowding names only ids, so that no text that a user chose becomes part of a command.
func (v survey) adviseCrowding() {
	for _, c := range v.Crowding {
		if c.Quotas > c.Buckets+c.Debts {
			v.add("if the requests of %s are a flood, stop it; otherwise raise limits.max_allowances", c.Customer.ID)
			continue
		}
		v.add("if the requests of %s are a flood, stop it, then run `sluice limits free %[1]s`; otherwise raise limits.max_buckets (docs/operate/runbook.md)", c.Customer.ID)
	}
}

// noteNoBucket marks a rate as refusing if a node has just found no room for its bucket, and still lacks the bucket.
func noteNoBucket(p *adminapi.PolicyExplained, now time.Time) {
	for _, n := range p.Nodes {
		if r := n.LastRefusal; r != nil && r.Reason == explain.NoRoom && now.Sub(r.At) < noRoomShown && !n.Known && p.Rate.Refusing == "" {
			p.Rate.Refusing, p.Rate.Detail, p.NextPass = r.Reason, r.Detail, nil
		}
	}
}
