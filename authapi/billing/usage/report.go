package usage

import (
	"cmp"
	"context"
	"slices"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/web"
	"sluice/limiter/calendar"
	"sluice/raftfsm/state"
)

// Report is one page of usage.
type Report struct {
	Data       []Row   `json:"data"`
	NextCursor *string `json:"next_cursor"`
	// Since and Until are the range that the rows cover. It may differ from the one that was asked for.
	Since    string `json:"since"`
	Until    string `json:"until"`
	TimeZone string `json:"time_zone"` // in which days begin
	// CompleteUntil is the time up to which all nodes' requests are in the rows. It is nil if a node did not answer.
	CompleteUntil *string `json:"complete_until"`
	Gaps          []Gap   `json:"gaps"`
	Quotas        []Quota `json:"quotas"`
}

// Quota is what is left of one limit. It is exact for a quota. For a rate, it is what the answering node knows.
type Quota struct {
	Policy    string  `json:"policy"`
	Route     *string `json:"route"` // nil unless the policy counts each route separately
	Limit     int64   `json:"limit"`
	Remaining int64   `json:"remaining"`
	InDoubt   int64   `json:"in_doubt"` // not part of Remaining
	ResetAt   string  `json:"reset_at"`
}

// Report answers a request with a page, or with an export that the caller must close. Errors: a *web.Problem for a wrong query or
// an unknown id, state.ErrOverloaded, state.ErrUnavailable, and those of the store.
func (s *Service) Report(ctx context.Context, r Request) (*Report, *Export, error) {
	z, err := s.zonesOf(r)
	if err != nil {
		return nil, nil, err
	}
	q, err := readQuery(r, s.cfg.Clock(), z)
	if err != nil {
		return nil, nil, err
	}
	q.policy = s.cfg.InForce.Live().StoredPolicy(q.policy)
	org, key, err := s.find(q.organization, q.key)
	if err != nil {
		return nil, nil, err
	}
	if key != nil && r.TestOnly && key.Env() != state.EnvTest {
		return nil, nil, web.NotFound()
	}
	if org != nil {
		q.organization = org.ID
		q.tenant = org.Tenant()
	}
	if r.self != nil {
		if err := q.confine(r, key, s.cfg.State.Key); err != nil {
			return nil, nil, err
		}
		key = cmp.Or(key, r.self)
	}
	if key != nil && key.ID != "" { // a token of another issuer always counts for its owner
		key = withOwner(key, s.cfg.InForce.Live().CountedOwner(org, key.Owner))
	}
	report, err := s.begin(ctx, &q)
	if err != nil {
		return nil, nil, err
	}
	if q.mediaType != "" {
		export, err := s.newExport(q, report)
		return nil, export, err
	}
	if !s.reports.Begin(q.tenant) {
		return nil, nil, state.ErrOverloaded
	}
	defer s.reports.End(q.tenant)
	groups, next, err := q.page(ctx, s.cfg.Table)
	if err != nil {
		return nil, nil, err
	}
	report.Data = q.by.rows(groups, q.zone)
	report.NextCursor = q.cursors.Cursor(next)
	report.Quotas, err = s.Quotas(ctx, org, q.owner, q.environment, key)
	return report, nil, err
}

// withOwner returns a copy of a key with the owner under which its requests are counted.
func withOwner(key *state.APIKey, owner string) *state.APIKey {
	counted := *key
	counted.Owner = owner
	return &counted
}

// zonesOf returns the time zones of a request. If it is about one owner, dates and days are those of the owner.
func (s *Service) zonesOf(r Request) (zones, error) {
	z := zones{zone: s.cfg.Zone, cluster: s.cfg.Zone}
	id := r.Query("owner")
	if r.self != nil {
		id = r.countedOwner()
	}
	if !web.PlainID(r.Organization) || len(id) > state.MaxUsageName {
		return z, nil
	}
	owner, err := replica.OwnerOf(s.cfg.State, r.Organization, id)
	if owner == nil || owner.Billing == "" {
		return z, err
	}
	z.ofOwner = true
	name := calendar.Billing(owner.Billing).TimeZone()
	if zone, unknown := meter.NewZone(name); name != "" && unknown == nil {
		z.zone = zone
	}
	return z, nil
}

// begin collects the counts, fits the query to what the state holds, and returns the report without its rows and quotas.
func (s *Service) begin(ctx context.Context, q *query) (*Report, error) {
	complete, members, err := s.collect(ctx, false)
	if err != nil {
		return nil, err
	}
	var open state.UsageGap // the zero value covers no time
	if complete == 0 {
		open, err = s.unreachable(members)
		if err != nil {
			return nil, err
		}
	}
	extent, err := s.cfg.Table.UsageExtent()
	if err != nil {
		return nil, err
	}
	moved := q.fit(extent, s.cfg.Clock().Unix())
	split, err := s.ownerGaps(ctx, q)
	if err != nil {
		return nil, err
	}
	gaps, err := s.gaps(q.organization, time.Unix(q.since, 0), time.Unix(q.until, 0), append(split, open)...)
	if err != nil {
		return nil, err
	}
	return &Report{
		Since: formatTime(q.since), Until: formatTime(q.until), TimeZone: q.zone.String(), CompleteUntil: web.TimeOrNull(complete),
		Gaps: slices.Insert(gaps, 0, moved...),
	}, s.checkPolicy(ctx, q)
}

// ownerGaps returns the times at which a report cannot follow its owner's calendar.
func (s *Service) ownerGaps(ctx context.Context, q *query) ([]state.UsageGap, error) {
	if !q.ofOwner {
		return nil, nil
	}
	if !s.reports.Begin(q.tenant) {
		return nil, state.ErrOverloaded
	}
	defer s.reports.End(q.tenant)
	return q.splitCells(ctx, s.cfg.Table)
}

// checkPolicy refuses a policy that neither exists nor has charged anything. A misspelled name would make every invoice 0.
func (s *Service) checkPolicy(ctx context.Context, q *query) error {
	if q.policy == "" || s.cfg.InForce.Live().Configured(q.policy) != nil {
		return nil
	}
	if !s.reports.Begin(q.tenant) {
		return state.ErrOverloaded
	}
	defer s.reports.End(q.tenant)
	if found, err := q.hasPolicy(ctx, s.cfg.Table); found || err != nil {
		return err
	}
	return web.Invalid("policy", "must name a configured policy, or a quota that has charged something on these days")
}

// find returns the organization and the key that a query names, nil for what it does not name. A key names its organization. A
// key of another organization is not found.
func (s *Service) find(organizationID, keyID string) (org *state.Organization, key *state.APIKey, err error) {
	if keyID != "" {
		key, err = replica.Existing(s.cfg.Cluster, keyID, s.cfg.State.Key)
		if err != nil {
			return nil, nil, err
		}
		if organizationID != "" && organizationID != key.OrganizationID {
			return nil, nil, web.NotFound()
		}
		organizationID = key.OrganizationID
	}
	if organizationID != "" {
		org, err = replica.Existing(s.cfg.Cluster, organizationID, func(id string) (*state.Organization, error) { return organization.Read(s.cfg.State, id) })
	}
	return org, key, err
}

// Quotas returns what is left for a key, otherwise for an owner, otherwise for the organization.
func (s *Service) Quotas(ctx context.Context, org *state.Organization, owner, environment string, key *state.APIKey) (quotas []Quota, err error) {
	if org == nil {
		return []Quota{}, nil
	}
	if key != nil {
		owner = key.Owner
	}
	a, err := organization.AccountOf(s.cfg.State, org, owner, s.cfg.Clock())
	if err != nil {
		return nil, err
	}
	set, limits := s.cfg.InForce.Live(), s.cfg.Limits
	subject := policy.Subject{Environment: environment}
	switch {
	case key != nil && key.ID != "": // a token of another issuer has only an owner
		subject, err = set.ExplainKey(limits, subject, key, a)
	case owner != "":
		subject, err = set.ExplainOwner(limits, subject, a, owner)
	default:
		subject, err = set.ExplainOrganization(limits, subject, a)
	}
	quotas = []Quota{}
	var asked []policy.SubjectBucket
	var at []int // the places of asked in quotas
	for _, b := range subject.Buckets {
		if b.Shadow || b.Common || b.Managing {
			continue
		}
		quotas = append(quotas, s.KnownQuota(&b))
		if !b.Quota.IsZero() {
			asked = append(asked, b)
			at = append(at, len(quotas)-1)
		}
	}
	for i, left := range s.cfg.AskQuotas(ctx, asked) {
		if left != nil {
			quotas[at[i]].Remaining = left.Remaining
			quotas[at[i]].InDoubt = left.InDoubt
		}
	}
	return quotas, err
}

// KnownQuota returns what is left of a bucket, as far as this node knows.
func (s *Service) KnownQuota(b *policy.SubjectBucket) Quota {
	remaining, reset := b.Left(s.cfg.Limits, s.cfg.Clock().Unix())
	return Quota{Policy: b.Policy, Route: web.TextOrNull(b.Route), Limit: b.Rule.Limit, Remaining: remaining, ResetAt: web.FormatTime(reset * 1000)}
}
