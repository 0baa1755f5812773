package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/web"
	"sluice/limiter"
)

// Descriptor is what Envoy's rate-limit service is asked about.
type Descriptor struct {
	Entries []policy.DescriptorEntry
	// Limit overrides the limit of the descriptor's policy, unless it is nil.
	Limit *limiter.Rule
	Cost  int64 // 0 only looks whether one unit would pass
}

// DescriptorStatus is the result for one descriptor.
type DescriptorStatus struct {
	// Policy names the policy that counts the descriptor. If it is "", the descriptor passes and the other fields are unset.
	Policy string
	Rule   limiter.Rule
	// Shadow is true if the descriptor passes regardless of the verdict.
	Shadow bool
	// Verdict is that of the descriptor alone.
	Verdict limiter.Verdict
	// Remaining is the number of units left, as in the headers. ResetAt is the value of X-RateLimit-Reset.
	Remaining, ResetAt int64
	// UntilReset is the time until the reset, without the rounding to whole seconds.
	UntilReset time.Duration

	policy *policy.Limit
	unit   limiter.Charge // with a cost of 1
	cost   int64
}

// Over reports whether the descriptor is over an enforced limit.
func (d *DescriptorStatus) Over() bool {
	return d.Policy != "" && !d.Shadow && d.Verdict.Outcome == limiter.Refused
}

// ErrDescriptor is wrapped by the error that LimitDescriptors returns for an invalid request.
var ErrDescriptor = errors.New("invalid descriptors")

// LimitDescriptors spends from the limits of all descriptors. If one is over its limit, over is true, and it spends only
// hits that are charged after the response (docs/sell/charges.md).
// Shadow policies are charged separately, after the others have let the request pass. A domain without rules limits nothing,
// even if its descriptors carry limits.
//
// Errors: ErrDescriptor and state.ErrUnavailable. After an error nothing is spent. Nor is anything spent if ctx ends while the call waits.
func (s *Service) LimitDescriptors(ctx context.Context, domain string, list []Descriptor) (statuses []DescriptorStatus, over bool, err error) {
	began := s.cfg.Clock()
	defer func() { s.recordDescriptors(began, statuses, over, err) }()
	if err := checkDescriptors(domain, list); err != nil {
		return nil, false, err
	}
	if err := s.cfg.Edge.AwaitStart(); err != nil {
		return nil, false, err
	}
	err = s.cfg.Edge.Retry(began, ctx.Done(), func() (err error) {
		statuses, over, err = s.decideDescriptors(domain, list)
		return err
	})
	return statuses, over, err
}

// decideDescriptors is one attempt of LimitDescriptors.
func (s *Service) decideDescriptors(domain string, list []Descriptor) (statuses []DescriptorStatus, over bool, err error) {
	for {
		statuses, outcome, moved := s.limitDescriptors(s.cfg.Edge.Live(), domain, list)
		switch {
		case moved:
		case outcome == limiter.Undecided:
			verdicts := make([]limiter.Verdict, len(statuses))
			for i := range statuses {
				verdicts[i] = statuses[i].Verdict
			}
			return nil, false, waiting.Undecided(verdicts)
		default:
			s.rememberDescriptors(domain, list, statuses)
			return statuses, outcome == limiter.Refused, nil
		}
	}
}

// limitDescriptors is LimitDescriptors under the settings set. If they were replaced meanwhile, it refunds and moved is true.
func (s *Service) limitDescriptors(set *policy.Settings, domain string, list []Descriptor) (statuses []DescriptorStatus, outcome limiter.Outcome, moved bool) {
	statuses = make([]DescriptorStatus, len(list))
	if !set.HasDomain(domain) {
		s.unmatched.domain.Add(uint64(len(list)))
		return statuses, limiter.Admitted, false
	}
	var subject []byte
	for i := range list {
		d, st := &list[i], &statuses[i]
		p, matched := set.Descriptor(domain, d.Entries, d.Limit)
		if !matched {
			s.unmatched.entries.Add(1)
		}
		if st.policy = p; p == nil {
			continue // unmatched or unlimited
		}
		st.Policy, st.Rule, st.Shadow, st.cost = st.policy.Name, st.policy.Rule, st.policy.Shadow, d.Cost
		subject = policy.AppendDescriptor(subject[:0], domain, d.Entries)
		st.unit = policy.NewCharge(s.cfg.Limits, st.policy.Space, st.Rule, subject, policy.Tenant{}, 1)
	}
	outcome, moved = s.takeDescriptors(set, statuses)
	if moved || outcome == limiter.Undecided {
		return statuses, outcome, moved
	}
	s.chargeLate(statuses, outcome)
	now := s.cfg.Clock()
	for i := range statuses {
		st := &statuses[i]
		if st.Policy == "" {
			continue
		}
		st.Remaining, st.ResetAt, _ = st.policy.Shown(&st.Verdict, now.Unix())
		st.UntilReset = max(time.UnixMilli(policy.ResetMillis(st.Rule, &st.Verdict, now.UnixMilli())).Sub(now), 0)
	}
	return statuses, outcome, false
}

// unmatched counts the descriptors that match no rule. Without it, a misspelled name would go unnoticed.
type unmatched struct{ domain, entries atomic.Uint64 }

// UnmatchedDescriptors returns how many descriptors have passed because their domain is not configured, and how many because no
// rule matches their entries.
func (s *Service) UnmatchedDescriptors() (domain, entries uint64) {
	return s.unmatched.domain.Load(), s.unmatched.entries.Load()
}

// takeDescriptors decides all that are enforced together, and then those that are not.
func (s *Service) takeDescriptors(set *policy.Settings, statuses []DescriptorStatus) (whole limiter.Outcome, moved bool) {
	whole = limiter.Admitted
	var charges []limiter.Charge
	var of []*DescriptorStatus
	for i := range statuses {
		switch st := &statuses[i]; {
		case st.Policy == "" || st.Shadow:
		case st.cost == 0:
			st.Verdict = s.cfg.Limits.Peek(st.charge(1))
			whole = max(whole, st.Verdict.Outcome)
		default:
			charges, of = append(charges, st.charge(st.cost)), append(of, st)
		}
	}
	if whole == limiter.Admitted && len(charges) > 0 {
		verdicts := make([]limiter.Verdict, len(charges))
		whole = s.cfg.Limits.Take(charges, verdicts)
		if whole == limiter.Admitted && s.cfg.Edge.Live() != set { // as for requests: see policy.Decision.Take
			s.cfg.Limits.Refund(charges)
			return whole, true
		}
		for i, st := range of {
			st.Verdict = verdicts[i]
			set.Count(st.policy, &st.unit.Bucket, &st.Verdict, whole)
		}
	} else {
		for i, st := range of {
			st.Verdict = s.cfg.Limits.Peek(charges[i])
			whole = max(whole, st.Verdict.Outcome)
		}
	}
	for i := range statuses {
		if st := &statuses[i]; st.Policy != "" && st.Shadow {
			s.takeShadowDescriptor(set, st, whole == limiter.Admitted)
		}
	}
	return whole, false
}

// takeShadowDescriptor spends from a shadow policy if the request passes; otherwise it only looks.
func (s *Service) takeShadowDescriptor(set *policy.Settings, st *DescriptorStatus, passes bool) {
	if !passes || st.cost == 0 {
		st.Verdict = s.cfg.Limits.Peek(st.charge(max(st.cost, 1)))
		return
	}
	st.Verdict = s.cfg.Shadows.Take(set, st.policy, st.charge(st.cost))
}

func (d *DescriptorStatus) charge(cost int64) limiter.Charge {
	c := d.unit
	c.Cost = cost
	return c
}

func (d *DescriptorStatus) candidate() policy.Candidate {
	return policy.Candidate{Limit: d.policy, Verdict: &d.Verdict, Cost: max(d.cost, 1)}
}

// checkDescriptors returns what is wrong with a request.
func checkDescriptors(domain string, list []Descriptor) error {
	fail := func(field, detail string) error { return fmt.Errorf("%w: %s %s", ErrDescriptor, field, detail) }
	switch {
	case domain == "" || len(domain) > policy.MaxEntryText:
		return fail("domain", "must have 1 to 1024 bytes")
	case len(list) == 0 || len(list) > policy.MaxDescriptors:
		return fail("descriptors", "must have 1 to 100 elements")
	}
	for i := range list {
		d, at := &list[i], "descriptors["+strconv.Itoa(i)+"]"
		if len(d.Entries) == 0 || len(d.Entries) > policy.MaxEntries {
			return fail(at+".entries", "must have 1 to 32 elements")
		}
		for j, e := range d.Entries {
			if e.Key == "" || len(e.Key) > policy.MaxEntryText {
				return fail(at+".entries["+strconv.Itoa(j)+"].key", "must have 1 to 1024 bytes")
			}
		}
		if d.Cost < 0 || d.Cost > policy.MaxCost {
			return fail(at+".hits_addend", "must be 0 to 1000000000000")
		}
		if d.Limit != nil {
			if err := policy.CheckRule(*d.Limit); err != nil {
				return fail(at+".limit", "cannot be enforced: "+err.Error())
			}
		}
	}
	return nil
}

// DescriptorHeaders returns the limit headers for statuses. The X-RateLimit headers show the tightest limit. RateLimit-Policy
// and RateLimit list all enforced limits. Retry-After is set if a limit is exceeded and waiting helps.
func (s *Service) DescriptorHeaders(statuses []DescriptorStatus) []web.HeaderPair {
	// One item for each policy, the tightest: names are unique in the header, whichever descriptors a policy counts.
	var shown []*DescriptorStatus
	tightest := -1
	wait, never := int64(0), false
	for i := range statuses {
		st := &statuses[i]
		if st.Policy == "" || st.Shadow {
			continue
		}
		if st.Verdict.Outcome == limiter.Refused {
			wait = max(wait, st.Verdict.RetryAfter, 1)
			never = never || policy.Never(st.Rule, st.cost)
		}
		at := slices.IndexFunc(shown, func(o *DescriptorStatus) bool { return o.Policy == st.Policy })
		switch {
		case at < 0:
			at = len(shown)
			shown = append(shown, st)
		case st.candidate().Tighter(shown[at].candidate()):
			shown[at] = st
		default:
			continue
		}
		if tightest < 0 || st.candidate().Tighter(shown[tightest].candidate()) {
			tightest = at
		}
	}
	if tightest < 0 {
		return nil
	}
	now := s.cfg.Clock().Unix()
	first := shown[tightest]
	var policies, limits []byte
	for i, st := range shown {
		if i > 0 {
			policies, limits = append(policies, ", "...), append(limits, ", "...)
		}
		policies = st.policy.AppendItem(policies, now)
		remaining, _, t := st.policy.Shown(&st.Verdict, now)
		limits = st.policy.AppendState(limits, remaining, t)
	}
	headers := []web.HeaderPair{
		{Name: string(web.HeaderLimit), Value: strconv.FormatInt(first.policy.Rule.Limit, 10)},
		{Name: string(web.HeaderRemaining), Value: strconv.FormatInt(first.Remaining, 10)},
		{Name: string(web.HeaderReset), Value: strconv.FormatInt(first.ResetAt, 10)},
		{Name: string(web.HeaderWindow), Value: strconv.FormatInt(first.policy.Rule.Seconds(now), 10)},
		{Name: string(web.HeaderPolicy), Value: string(policies)},
		{Name: string(web.HeaderRateLimit), Value: string(limits)},
	}
	if wait > 0 && !never {
		headers = append(headers, web.HeaderPair{Name: string(web.HeaderRetryAfter), Value: strconv.FormatInt(wait, 10)})
	}
	return headers
}
