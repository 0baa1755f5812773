package usage

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/period"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// PeriodsQuery has the query parameters of the list of periods.
var PeriodsQuery = slices.Concat(periodsNames, periodsFilters)

var (
	periodsNames   = []string{"policy", "owner", "limit", "cursor"}
	periodsFilters = []string{"since", "until", "closed"}
)

// defaultPeriods is the default number of rows in a page of periods.
const defaultPeriods = 1000

// Periods is one page of what quotas have served in their calendar periods.
type Periods struct {
	Data       []period.Row `json:"data"`
	NextCursor *string      `json:"next_cursor"`
	Gaps       []Gap        `json:"gaps"`
}

func (s *Service) handlePeriods(c *edge.Call) error {
	r, err := s.allowed(c)
	if err != nil {
		return err
	}
	ctx, cancel := c.Context()
	defer cancel()
	periods, err := s.Periods(ctx, r)
	if err != nil {
		return err
	}
	return c.WriteJSON(http.StatusOK, periods)
}

// Periods asks all nodes for their counts, and returns a page of periods. Its errors are those of [Service.Report].
func (s *Service) Periods(ctx context.Context, r Request) (*Periods, error) {
	cursors := r.cursors("periods", periodsNames, periodsFilters)
	q, err := s.readPeriodsQuery(r, cursors)
	if err != nil {
		return nil, err
	}
	if _, _, err := s.find(r.Organization, ""); err != nil {
		return nil, err
	}
	tenant := replica.TenantOf(s.cfg.State, r.Organization)
	if !s.reports.Begin(tenant) {
		return nil, state.ErrOverloaded
	}
	defer s.reports.End(tenant)
	if err := s.cfg.Cluster.CatchUp(); err != nil {
		return nil, err
	}
	page, err := period.List(ctx, s.cfg.Limits, q)
	if err != nil {
		return nil, err
	}
	set := s.cfg.InForce.Live()
	if !page.Found && q.After == "" && page.Next == "" { // the whole list is empty, not only this page
		if err := checkHasPeriods(set, q.Policy); err != nil {
			return nil, err
		}
	}
	for i := range page.Rows {
		row := &page.Rows[i]
		row.Policy = set.PolicyName(row.Policy)
		if row.Plan != nil {
			row.Plan = new(set.PlanName(*row.Plan))
		}
	}
	gaps, err := s.periodGaps(&q, page)
	return &Periods{Data: page.Rows, NextCursor: cursors.Cursor(page.Next), Gaps: gaps}, err
}

// checkHasPeriods is for a policy without stored periods. It refuses one that can have none: a misspelled name would make every
// invoice 0.
func checkHasPeriods(set *policy.Settings, name string) error {
	if name == "" || name == policy.KeyQuota {
		return nil
	}
	configured := set.Configured(name)
	if configured == nil {
		return web.Invalid("policy", "must name api_key, one of limits.policies, or a removed one that has periods")
	}
	if _, ok := configured.Rule.Calendar(); !ok {
		return web.Invalid("policy", `has no periods, because its window is not "day", "week", "month" or "year"; read its units in the usage report`)
	}
	return nil
}

func (s *Service) readPeriodsQuery(r Request, cursors web.Cursors) (q period.Query, err error) {
	if _, err := organization.VisibleEnvironment(r.TestOnly, state.EnvLive); err != nil { // a quota can count both environments
		return q, err
	}
	z, err := s.zonesOf(r)
	if err != nil {
		return q, err
	}
	p := parser{Request: r}
	q = period.Query{
		Organization: r.Organization, Owner: p.filter("owner"), Policy: s.cfg.InForce.Live().StoredPolicy(p.filter("policy")),
		Limit: p.limit(maxRows, defaultPeriods), Now: s.cfg.Clock(), Retention: s.cfg.Retention,
		Shadows: s.cfg.InForce.Live().Shadows(), // a billing system must not bill a trial
	}
	if p.filter("since") != "" {
		q.Since = p.time("since", z.zone, 0) * 1000
	}
	if p.filter("until") != "" {
		q.Until = p.time("until", z.zone, 0) * 1000
		if q.Until <= q.Since && len(p.wrong) == 0 {
			p.fail("until", "must be later than since")
		}
	}
	if len(q.Owner) > period.MaxPosition || strings.Contains(q.Owner, "\x00") {
		p.fail("owner", "must be the owner of a key")
	}
	switch closed := p.filter("closed"); closed {
	case "":
	case "true", "false":
		q.Closed = new(closed == "true")
	default:
		p.fail("closed", "must be true or false")
	}
	if err := web.InvalidFields(p.wrong); err != nil {
		return q, err
	}
	q.After, err = cursors.After(r.Query("cursor"), period.MaxPosition)
	return q, err
}

// periodGaps returns the gaps since the first period of a page began. For an empty page it returns all that are kept.
func (s *Service) periodGaps(q *period.Query, page *period.Page) ([]Gap, error) {
	since := time.UnixMilli(page.From)
	if page.From == 0 {
		since = q.Now.Add(-q.Retention)
	}
	var more []state.UsageGap
	if page.SilentFrom != 0 {
		more = append(more, state.UsageGap{From: page.SilentFrom, Until: q.Now.UnixMilli(), Reason: gapUnreachable})
	}
	gaps, err := s.gaps("", since, q.Now.Add(time.Second), more...)
	// Quotas do not count in the meter, so they lose nothing if it is full.
	return slices.DeleteFunc(gaps, func(g Gap) bool { return g.Reason == state.GapCountsLost }), err
}
