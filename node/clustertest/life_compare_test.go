package clustertest_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"sluice/authapi/billing/usage"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// differs returns an error with the customer's last steps, unless the node agrees with the model.
func (c *lifeCustomer) differs(what string, got, want any) error {
	if fmt.Sprint(got) == fmt.Sprint(want) {
		return nil
	}
	story := strings.Join(c.story[max(len(c.story)-25, 0):], "\n")
	return fmt.Errorf("%s of %s at %s:\nnode  %+v\nmodel %+v\nafter\n%s", what, c.owner, utcText(c.now), got, want, story)
}

// compare waits until the node agrees with the model. Notices are written in the background.
func (l *life) compare() {
	nodetest.WaitFor(l.t, "the node agrees with the model", func() (err error) {
		invoices, notices := l.readInvoices(), l.readNotices()
		for _, c := range l.customers {
			var balance modelStatement
			l.api("GET", c.balance, nil, &balance, 200)
			slices.Sort(c.notices)
			slices.Sort(notices[c.owner])
			err = errors.Join(err,
				c.differs("the invoices", invoices[c.owner], l.wantInvoices(c)),
				c.differs("the balance", balance, c.statement()),
				c.differs("the notices", notices[c.owner], c.notices),
			)
		}
		return err
	})
}

type lifeInvoice struct {
	Owner, Policy, Plan, From, Until string
	Limit, Spent                     int64
	InDoubt                          int64 `json:"in_doubt"`
	Closed                           bool
}

func (l *life) readInvoices() map[string][]lifeInvoice {
	var page struct{ Data []lifeInvoice }
	l.api("GET", "/organizations/ORG/usage/periods", nil, &page, 200)
	byOwner := map[string][]lifeInvoice{}
	for _, row := range page.Data {
		byOwner[row.Owner] = append(byOwner[row.Owner], row)
	}
	return byOwner
}

func (l *life) wantInvoices(c *lifeCustomer) (rows []lifeInvoice) {
	for _, v := range c.invoices {
		if v.spent > 0 {
			rows = append(rows, lifeInvoice{
				Owner: c.owner, Policy: l.name("volume"), Plan: l.name(v.plan), From: utcText(v.from), Until: utcText(v.until),
				Limit: v.limit, Spent: v.spent, Closed: v != c.running(),
			})
		}
	}
	return rows
}

func (l *life) readNotices() map[string][]string {
	byOwner := map[string][]string{}
	for _, event := range []string{"quota.reached", "balance.low"} {
		var page struct {
			Data []struct {
				Detail struct{ Owner, Percent, Limit, From string }
			}
		}
		l.api("GET", "/audit-logs?organization_id=ORG&limit=200&event="+event, nil, &page, 200)
		for _, e := range page.Data {
			d, text := e.Detail, "low"
			if event == "quota.reached" {
				text = d.Percent + "% of " + d.Limit + " from " + d.From
			}
			byOwner[d.Owner] = append(byOwner[d.Owner], text)
		}
		l.seen[event] = len(page.Data)
	}
	return byOwner
}

// compareReports checks that the usage report of each invoice has the model's units, after the hourly counts are gone.
func (l *life) compareReports() {
	l.api("GET", "/organizations/ORG/usage", nil, nil, 200) // makes the node send its counts
	// The node itself would wait for five real minutes, because its clock has jumped.
	fold := state.PruneUsage{FoldBefore: uint16(l.now.Unix()/86400 - 7)}
	for more := true; more; {
		result, err := l.m.Node.Cluster().Propose(nodetest.Context(l.t), nodetest.RequestID(), fold)
		if err != nil {
			l.t.Fatal(err)
		}
		more = result.Count > 0
	}
	for _, c := range l.customers {
		for _, v := range c.invoices {
			l.compareReport(c, v.billingMonth, "volume", "data")
			l.compareReport(c, v.billingMonth, "credits", "chat")
		}
	}
}

func (l *life) compareReport(c *lifeCustomer, m billingMonth, policy, route string) {
	query := fmt.Sprintf("owner=%s&policy=%s&since=%s&until=%s", c.owner, l.name(policy), utcText(m.from), utcText(m.until))
	var report usage.Report
	// The backend's own call would be counted, and the next report would wait to send that count.
	nodetest.Exchange(l.t, "GET", l.url("/usage?organization_id=ORG&by=route&"+query), "", nil, &report, 200)
	want, mayHaveGap := c.usage(route, m)
	if mayHaveGap && len(report.Gaps) > 0 {
		l.seen["report with a gap"]++
		return
	}
	var units int64
	for _, row := range report.Data {
		units += int64(row.Units)
	}
	if units != want || len(report.Gaps) > 0 {
		l.t.Errorf("the report for %s has %d units and the gaps %v, want %d and none", query, units, report.Gaps, want)
	}
	l.seen["exact report"]++
}
