package period

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/quota"
)

// Row is what one quota has served in one period. Owner, KeyID, UserID and Route are set if the policy counts by them.
// [quota.Shown] says how the customers of another issuer are named.
type Row struct {
	OrganizationID string  `json:"organization_id"`
	Owner          *string `json:"owner"`
	KeyID          *string `json:"key_id"`
	UserID         *string `json:"user_id"`
	Route          *string `json:"route"`
	Policy         string  `json:"policy"`
	Plan           *string `json:"plan"` // of the period's last admitted request, like Limit
	From           string  `json:"from"`
	Until          string  `json:"until"`
	Limit          int64   `json:"limit"`
	Spent          int64   `json:"spent"`
	InDoubt        int64   `json:"in_doubt"` // not part of Spent
	Closed         bool    `json:"closed"`   // the figures are final

	Quota quota.ID `json:"-"`
}

// Query selects periods.
type Query struct {
	Organization, Owner string // "" for all
	Policy              string // "" for all but the Shadows
	Shadows             []string
	// Since and Until select the periods whose last moment lies between them, so spans that meet list each period once. They are
	// Unix milliseconds, and 0 means no bound.
	Since, Until int64
	Closed       *bool // nil for all
	Now          time.Time
	Retention    time.Duration // periods that ended longer ago are left out
	Limit        int
	After        string // Page.Next of the previous page, or ""
}

// Page is a part of the result of a Query. It is sorted by organization, owner and policy, and each quota's periods by time.
type Page struct {
	Rows []Row
	Next string // "" after the last page
	// Found is true if a quota has the query's owner and policy, even if none of its periods was selected.
	Found bool
	// From is when the earliest of the periods began, or 0. SilentFrom is the same for the periods in which a node that did not
	// answer has an allowance. Both are Unix milliseconds.
	From, SilentFrom int64
}

const (
	// MaxPosition bounds the length of Page.Next.
	MaxPosition = 2200
	// closeAfter is how long after its end a period stays open in any case, in milliseconds. It covers requests that were being decided.
	closeAfter = 2000
	// A page reads the index in steps. It ends after maxSteps even if it is not full, because a filter may match few quotas.
	stepQuotas, maxSteps = 500, 100
)

// position returns the Page.Next at which a period of a quota comes first.
func position(indexKey []byte, part int64) string {
	return string(binary.BigEndian.AppendUint64(bytes.Clone(indexKey), uint64(part)))
}

// prefix returns the part of the index that has all results.
func (q *Query) prefix() []byte {
	switch {
	case q.Organization == "":
		return quota.IndexOf()
	case q.Owner == "":
		return quota.IndexOf(q.Organization)
	}
	return quota.IndexOf(q.Organization, q.Owner)
}

// selects reports whether a quota has the query's policy and owner.
func (q *Query) selects(x quota.Indexed) bool {
	if x.Policy.Name != q.Policy && (q.Policy != "" || slices.Contains(q.Shadows, x.Policy.Name)) {
		return false
	}
	of, _ := quota.Shown(x.Subject)
	return q.Owner == "" || of.Owner == q.Owner
}

// covers reports whether the query selects a period with this end. Only the end counts, so no period is on two invoices.
func (q *Query) covers(until int64) bool {
	tooOld := until < q.Now.Add(-q.Retention).UnixMilli()
	tooLate := q.Until != 0 && until > q.Until
	return until > q.Since && !tooOld && !tooLate
}

// List returns a page of periods. It has no row for a period in which nothing is spent or in doubt.
func List(ctx context.Context, limits policy.Limits, q Query) (*Page, error) {
	r := &reader{source: limits}
	page := &Page{Rows: []Row{}}
	afterKey := q.After[:max(len(q.After)-8, 0)] // without the period: see position
	from := []byte(max(afterKey, string(q.prefix())))
	for range maxSteps {
		indexed, err := r.source.IndexedQuotas(q.prefix(), from, stepQuotas+1)
		if err != nil {
			return nil, err
		}
		for _, x := range indexed[:min(len(indexed), stepQuotas)] {
			if !q.selects(x) {
				continue
			}
			page.Found = true
			h, err := r.history(ctx, x.Quota)
			if err != nil {
				return nil, err
			}
			page.add(&q, x, h, r.mark)
			if page.Next != "" {
				return page, nil
			}
		}
		if len(indexed) <= stepQuotas {
			return page, nil
		}
		from = indexed[stepQuotas].Key
	}
	page.Next = position(from, 0)
	return page, nil
}

// add appends a quota's periods. If the page is full, it sets Next.
func (p *Page) add(q *Query, x quota.Indexed, h *quota.History, mark uint64) {
	for _, s := range h.Statements {
		from, until := s.Bounds()
		at := position(x.Key, s.Part)
		if at < q.After || !q.covers(until) {
			continue
		}
		p.From = min(cmp.Or(p.From, from), from)
		if h.Silent(s.Part, mark) {
			p.SilentFrom = min(cmp.Or(p.SilentFrom, from), from)
		}
		// A seller writes the invoice once the period is closed, so nothing may be added afterwards. The period must have
		// ended by the log's time too, because this node's clock may be ahead.
		unreported, final := h.Pending(s.Part, mark)
		ended := until+closeAfter <= min(q.Now.UnixMilli(), h.Book.Time)
		closed := ended && final && !h.Book.AwaitsBookings(until, mark)
		unused := s.Served+s.InDoubt+unreported == 0
		unwanted := q.Closed != nil && *q.Closed != closed
		if unused || unwanted {
			continue
		}
		if len(p.Rows) == q.Limit {
			p.Next = at
			return
		}
		of, _ := quota.Shown(x.Subject)
		p.Rows = append(p.Rows, Row{
			OrganizationID: of.Organization, Owner: web.TextOrNull(of.Owner), KeyID: web.TextOrNull(of.Key), UserID: web.TextOrNull(of.User),
			Route: web.TextOrNull(of.Route), Policy: x.Policy.Name, Plan: web.TextOrNull(s.Plan),
			From: web.FormatTime(from), Until: web.FormatTime(until), Limit: s.Limit, Spent: s.Served,
			InDoubt: s.InDoubt + unreported, Closed: closed, Quota: x.Quota,
		})
	}
}
