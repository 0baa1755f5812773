package owner

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"sluice/authapi/billing/usage"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// ranked is the length of each ranking.
const ranked = 5

// Page is a page of owners, with what the parameter expand has asked for.
type Page struct {
	Data       []Summary `json:"data"`
	NextCursor *string   `json:"next_cursor"`
	Rankings   *Rankings `json:"rankings,omitempty"`
	Choices    *Choices  `json:"choices,omitempty"`
}

// Usage is what an owner has used and has left. It lacks what other nodes have not reported yet.
type Usage struct {
	Admitted uint64       `json:"admitted"` // requests in the last 24 hours
	Refused  uint64       `json:"refused"`
	Quota    *usage.Quota `json:"quota"`   // the one with the smallest fraction left
	Balance  *Credits     `json:"balance"` // the one with the fewest credits
}

// Credits is what is left of a balance.
type Credits struct {
	Policy    string `json:"policy"`
	Remaining int64  `json:"remaining"`
	Low       bool   `json:"low"` // it is empty, or has fallen to its low_at
}

// Rankings lists the owners who are most likely to need support.
type Rankings struct {
	Active        int       `json:"active"`   // owners with requests in the last 24 hours
	Compared      int       `json:"compared"` // how many of them the rankings cover
	NearestQuota  []Summary `json:"nearest_quota"`
	LowestBalance []Summary `json:"lowest_balance"`
	MostRefused   []Summary `json:"most_refused"`
}

// Choices are what a seller can give its owners.
type Choices struct {
	Plans           []string `json:"plans"`
	BalancePolicies []string `json:"balance_policies"`
}

// Expand returns a result of [Service.List] as a page, which takes owners over. expand is the query parameter of that name.
func (s *Service) Expand(ctx context.Context, org *state.Organization, owners []Summary, cursor *string, expand string) (page Page, err error) {
	page = Page{Data: owners, NextCursor: cursor}
	switch expand {
	case "":
	case "usage":
		err = s.addUsage(ctx, org, page.Data)
	case "rankings":
		page.Rankings, err = s.rankings(ctx, org)
	case "choices":
		page.Choices = choicesOf(s.Settings.Live(), org)
	default:
		err = web.Invalid("expand", "must be usage, rankings or choices")
	}
	return page, err
}

// choicesOf returns nil unless org is a seller: a stranger who has registered must not learn the settings.
func choicesOf(set *policy.Settings, org *state.Organization) *Choices {
	if !org.Seller {
		return nil
	}
	c := &Choices{Plans: append([]string{}, set.Plans()...), BalancePolicies: []string{}}
	for _, p := range set.BalancePolicies() {
		if set.SpendsBalance(quota.BalanceName{Policy: p.Stored, By: quota.ByOwner}) {
			c.BalancePolicies = append(c.BalancePolicies, p.Name)
		}
	}
	return c
}

func (s *Service) addUsage(ctx context.Context, org *state.Organization, owners []Summary) error {
	for i := range owners {
		o, err := s.find(org.ID, owners[i].Owner)
		if err != nil {
			return err
		}
		if o == nil { // it has just been deleted
			continue
		}
		requests, err := s.Usage.LastDay(ctx, org.ID, o.ID)
		if err != nil {
			return err
		}
		owners[i].Usage, err = s.usageOf(org, o, &requests)
		if err != nil {
			return err
		}
	}
	return nil
}

// usageOf looks only at the policies of the owner's present plan. What an earlier plan has used up refuses nothing.
func (s *Service) usageOf(org *state.Organization, o *state.Owner, requests *usage.Row) (*Usage, error) {
	now, set := s.Clock(), s.Settings.Live()
	subject, err := set.ExplainOwner(s.Limits, policy.Subject{}, policy.Account{Organization: org, Owner: o, Now: now}, o.ID)
	if err != nil {
		return nil, err
	}
	u := &Usage{Admitted: requests.Admitted, Refused: requests.Refused}
	for _, b := range subject.Buckets {
		// A limit of 0 closes a route to a plan. The customer has not used it up.
		if b.Shadow || b.Shared || b.Quota.IsZero() || b.Rule.Limit == 0 {
			continue
		}
		if q := s.Usage.KnownQuota(&b); u.Quota == nil || fractionLeft(&q) < fractionLeft(u.Quota) {
			u.Quota = &q
		}
	}
	for _, b := range subject.Windowless {
		if b.Shadow || b.Shared {
			continue
		}
		balance, err := s.Balances.Known(b.Quota)
		if err != nil {
			return nil, err
		}
		if balance == nil {
			continue
		}
		if u.Balance == nil || balance.Remaining < u.Balance.Remaining {
			u.Balance = &Credits{Policy: b.Policy, Remaining: balance.Remaining, Low: balance.Remaining <= *cmp.Or(balance.LowAt, new(int64))}
		}
	}
	return u, nil
}

func fractionLeft(q *usage.Quota) float64 { return float64(q.Remaining) / float64(q.Limit) }

func (s *Service) rankings(ctx context.Context, org *state.Organization) (*Rankings, error) {
	activity, err := s.Usage.Activity(ctx, org)
	if err != nil {
		return nil, err
	}
	var withQuota, withBalance, refused []Summary
	for _, row := range activity.Rows {
		o, err := s.find(org.ID, row.Owner)
		if err != nil {
			return nil, err
		}
		if o == nil { // its counts outlast its deletion
			continue
		}
		u, err := s.usageOf(org, o, &row)
		if err != nil {
			return nil, err
		}
		listed := NewSummary(s.Settings.Live().Names, o, org, s.Clock())
		listed.Usage = u
		if u.Quota != nil && u.Quota.Remaining < u.Quota.Limit {
			withQuota = append(withQuota, listed)
		}
		if u.Balance != nil {
			withBalance = append(withBalance, listed)
		}
		if u.Refused > 0 {
			refused = append(refused, listed)
		}
	}
	return &Rankings{
		Active: activity.Owners, Compared: len(activity.Rows),
		NearestQuota:  lowest(withQuota, func(u *Usage) float64 { return fractionLeft(u.Quota) }),
		LowestBalance: lowest(withBalance, func(u *Usage) float64 { return float64(u.Balance.Remaining) }),
		MostRefused:   lowest(refused, func(u *Usage) float64 { return -float64(u.Refused) }),
	}, nil
}

// lowest sorts owners by a figure, and returns the first ones. Equal owners go by id, so that rows do not move under a reader's pointer.
func lowest(owners []Summary, figure func(*Usage) float64) []Summary {
	slices.SortFunc(owners, func(a, b Summary) int {
		return cmp.Or(cmp.Compare(figure(a.Usage), figure(b.Usage)), strings.Compare(a.Owner, b.Owner))
	})
	return append([]Summary{}, owners[:min(len(owners), ranked)]...)
}
