// Package owner manages an organization's customers: their plans, billing days, overrides and suspensions.
//
// Start with [Service.Routes]. The admin endpoints and imports use the same methods of [Service], which check no permissions.
//
// A change carries only the fields that were sent, and the state machine applies them to the current record. So two changes of
// different fields both take effect. The state machine also decides If-Match, and checks the caller and the seller again.
//
// Requests do not come here for an owner's terms: package credential caches those with each key.
package owner

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/billing/usage"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Service reads and changes owners. All fields are required. It is safe for concurrent use.
type Service struct {
	State         replica.State
	Cluster       *replica.Client
	Limits        policy.Limits
	Settings      policy.InForce
	Organizations *organization.Service
	Usage         *usage.Service
	Clock         replica.Clock
	Retention     time.Duration // of usage; 0: the default
	Balances      *prepaid.Service
}

// Summary is an owner as lists and exports show it.
type Summary struct {
	Owner     string         `json:"owner"`
	Name      *string        `json:"name"`
	Plan      *string        `json:"plan"`
	Enabled   bool           `json:"enabled"`
	AnchorDay *int64         `json:"anchor_day"`
	TimeZone  *string        `json:"time_zone"`
	Metadata  state.Metadata `json:"metadata"`
	Overrides []Override     `json:"overrides"`
	Usage     *Usage         `json:"usage,omitempty"` // only from [Service.Expand]
}

// NewSummary returns an owner with the terms that are in force at a time.
func NewSummary(names policy.Names, o *state.Owner, org *state.Organization, now time.Time) Summary {
	terms := o.Terms(org)
	s := Summary{
		Owner: o.ID, Name: web.TextOrNull(o.Name), Plan: web.TextOrNull(names.PlanName(terms.Plan)), Enabled: !o.Disabled,
		TimeZone: web.TextOrNull(terms.Billing.TimeZone()), Metadata: o.Metadata, Overrides: ShowOverrides(names, terms.Overrides, now),
	}
	if day := terms.Billing.AnchorDay(); day != 0 {
		s.AnchorDay = &day
	}
	return s
}

// Detail is an owner with its quotas.
type Detail struct {
	Summary
	Quotas []usage.Quota `json:"quotas"`
	etag   string
}

func errNoSuchOwner() error {
	return web.NewProblem(http.StatusNotFound, state.CodeNotFound, "the organization has no such owner")
}

// find returns an owner that has a record or a key, or else nil.
func (s *Service) find(org, id string) (*state.Owner, error) {
	if organization.CheckOwner(id) != "" {
		return nil, nil
	}
	o, err := s.State.Owner(org, id)
	switch {
	case err != nil:
		return nil, err
	case o != nil && o.Deleted():
		return nil, nil
	case o != nil:
		return o, nil
	}
	keys, err := s.State.KeysOfOwner(org, id, "", 1)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		return nil, nil
	}
	return &state.Owner{OrganizationID: org, ID: id}, nil
}

// Get returns an owner. It asks the other nodes for the quotas.
func (s *Service) Get(ctx context.Context, org *state.Organization, id string) (Detail, error) {
	o, err := s.find(org.ID, id)
	if o == nil {
		return Detail{}, cmp.Or(err, errNoSuchOwner())
	}
	quotas, err := s.Usage.Quotas(ctx, org, id, "", nil)
	summary := NewSummary(s.Settings.Live().Names, o, org, s.Clock())
	return Detail{Summary: summary, Quotas: append([]usage.Quota{}, quotas...), etag: o.ETag()}, err
}

// ListQuery names the parameters of a list of owners.
var ListQuery = []string{"plan", "enabled", "search", "limit", "cursor"}

// PageQuery adds the parameter of [Service.Expand]. Cursors are not bound to it.
var PageQuery = append(slices.Clone(ListQuery), "expand")

// maxSearched bounds the owners that one call reads. Parts of names have no index, so a filter goes through the list.
const maxSearched = 100_000

// List returns a page of the owners that the query selects. A page may be empty and still have a next.
func (s *Service) List(org *state.Organization, query func(string) string, after string, limit int) (page []Summary, next string, err error) {
	names := s.Settings.Live().Names
	plan := names.StoredPlan(query("plan"))
	enabled := query("enabled")
	search := Fold(strings.TrimSpace(query("search")))
	if enabled != "" && enabled != "true" && enabled != "false" {
		return nil, "", web.Invalid("enabled", "must be true or false")
	}
	found, next, err := s.State.Owners(org.ID, after, limit, maxSearched, func(o *state.Owner) bool {
		if plan != "" && plan != cmp.Or(names.StoredPlan(o.Terms(org).Plan), policy.PlanNone) {
			return false
		}
		if enabled != "" && enabled != strconv.FormatBool(!o.Disabled) {
			return false
		}
		return search == "" || strings.Contains(Fold(o.ID), search) || strings.Contains(Fold(o.Name), search)
	})
	page = make([]Summary, len(found))
	for i := range found {
		page[i] = NewSummary(names, &found[i], org, s.Clock())
	}
	return page, next, err
}

// Fold returns the same text for all ways to write it in upper and lower case. Some letters, such as sigma, have two lower cases.
func Fold(text string) string {
	return strings.Map(func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }, text)
}
