package policy

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// quotaExceeded is the problem type of a 429.
const quotaExceeded = "https://iana.org/assignments/http-problem-types#quota-exceeded"

// limitExceeded returns the 429 of one policy. retryAfter is in seconds, and is raised to at least 1.
func limitExceeded(policy, detail string, retryAfter int64) *web.Problem {
	p := web.NewProblem(http.StatusTooManyRequests, "rate_limit_exceeded", detail)
	p.Type = quotaExceeded
	p.Violated = []string{policy}
	p.RetryAfter = max(retryAfter, 1)
	return p
}

// Never reports whether r refuses this cost however long the client waits. Such a refusal names no time to come back.
func Never(r limiter.Rule, cost int64) bool { return max(cost, 1) > CapacityOf(r) }

// permanentRefusal returns the position of the first policy that has refused the request and always will, or -1.
func (d *Decision) permanentRefusal() int {
	for i := range d.windows {
		if d.verdicts[i].Outcome == limiter.Refused && d.charges[i].Cost > d.policies[i].capacity() {
			return i
		}
	}
	return -1
}

// Exceeded returns "quota", "slots" or "balance" if such a limit has too little left for the request, and "rate" after any other refusal.
func (d *Decision) Exceeded() string {
	for i := range d.n {
		if tooLittleLeft(&d.verdicts[i]) && !d.charges[i].Quota.IsZero() {
			return [...]string{"quota", "slots", "balance"}[chargeOrder(d.policies[i].Rule)]
		}
	}
	return "rate"
}

// tooLittleLeft reports whether a limit has refused a request for lack of units, and has not merely postponed it.
func tooLittleLeft(v *limiter.Verdict) bool {
	return v.Outcome == limiter.Refused && Postponed(v) == ""
}

// Postponed returns the message for the client if a limit has refused a request although it may have enough units. It returns ""
// for any other verdict. The request is refused and not queued, but it may pass if the client sends it again after a short wait.
//
// ReasonLost and ReasonOverflow are left out, because the limit then counts as used up: lost units do not return soon,
// and the shared counter is exhausted. [Trouble] has the messages for those two.
func Postponed(v *limiter.Verdict) string {
	if v.Outcome != limiter.Refused {
		return ""
	}
	switch v.Reason {
	case limiter.ReasonSilent:
		return "the limit may have units left, but other nodes hold them and have not responded"
	case limiter.ReasonRunning:
		return "the rest of the limit is reserved for running requests"
	case limiter.ReasonWait:
		return "the limit may have units left, but other nodes hold them and did not hand them over in time"
	case limiter.ReasonRoom:
		return "the account or policy has too many quotas or rates in use, so there is no capacity for this one"
	case limiter.ReasonQueue:
		return "too many requests are waiting for units of their limits"
	}
	return ""
}

// Trouble returns why a limit has refused a request if the cause is in the cluster, and not in what the client has spent. That
// includes every refusal for which [Postponed] has a message. It returns "" for any other verdict.
func Trouble(v *limiter.Verdict) string {
	switch {
	case v.Outcome != limiter.Refused:
		return ""
	case v.Reason == limiter.ReasonLost:
		return "a node has failed, and its part of the limit is lost"
	case v.Reason == limiter.ReasonOverflow:
		return "there is no capacity for a separate counter, so this client is counted together with others"
	}
	return Postponed(v)
}

// Trouble returns the result of [Trouble] for the refusal with the longest wait. It returns "" if any policy has refused for
// another reason.
func (d *Decision) Trouble() string { return troubleOf(d.verdicts[:d.n]) }

// troubleOf is [Decision.Trouble] for any verdicts.
func troubleOf(verdicts []limiter.Verdict) (why string) {
	longestWait := int64(-1)
	for i := range verdicts {
		v := &verdicts[i]
		if v.Outcome != limiter.Refused {
			continue
		}
		text := Trouble(v)
		if text == "" {
			return "" // a healthy cluster would refuse the request too
		}
		if v.RetryAfter > longestWait {
			why = text
			longestWait = v.RetryAfter
		}
	}
	return why
}

// refusalReason returns the reason for a refusal that will end.
func (d *Decision) refusalReason() string {
	trouble := d.Trouble()
	if trouble != "" {
		return trouble
	}
	for i := range d.n {
		v := &d.verdicts[i]
		if v.Outcome == limiter.Refused && v.Remaining <= 0 && Trouble(v) == "" {
			return "the limit is used up"
		}
	}
	return "the limit has less left than the request costs"
}

// ResetMillis returns the reset that clients are told, in Unix milliseconds. For a refusal, it is when the request may pass.
// Otherwise it is when the whole limit is free again.
func ResetMillis(rule limiter.Rule, v *limiter.Verdict, nowMillis int64) int64 {
	switch {
	case Postponed(v) != "":
		return nowMillis + max(v.RetryAfter, 1)*1000
	case v.Outcome == limiter.Undecided || v.ResetAt <= 0:
		return rule.End(nowMillis/1000) * 1000
	}
	return cmp.Or(v.ResetAtMillis, v.ResetAt*1000) // Limits other than package limiter may know only seconds
}

// Reset is [ResetMillis] in Unix seconds, rounded up.
func Reset(rule limiter.Rule, v *limiter.Verdict, now int64) int64 {
	return (ResetMillis(rule, v, now*1000) + 999) / 1000
}

// AppendRefusal appends a sentence that says why the request was refused. It needs no escaping in JSON.
func (d *Decision) AppendRefusal(b []byte) []byte {
	i := d.permanentRefusal()
	switch {
	case i < 0 && d.RetryAfter() == 0:
		return append(append(b, d.refusalReason()...), ", and the key expires before the request could pass, so waiting does not help"...)
	case i < 0:
		return append(append(b, d.refusalReason()...), "; retry_after says when to retry"...)
	}
	p := d.policies[i]
	b = strconv.AppendInt(append(b, "the request costs "...), d.charges[i].Cost, 10)
	if p.capacity() == p.Rule.Limit {
		b = append(b, " and the limit is "...)
	} else {
		b = append(b, " and the burst is "...)
	}
	return append(strconv.AppendInt(b, p.capacity(), 10), ", so waiting does not help"...)
}

// Unpayable is a rule of a route that costs more than one of its limits ever admits at once.
type Unpayable struct {
	Route, Rule int    // indexes
	Policy      string // the name of a layer or of a configured policy; "" for a plan
	Plan        string
	Limit       limiter.Rule
}

// UnpayableCosts returns each such pair of rule and limit. A limit of 0 is meant to refuse everything, and is left out.
func UnpayableCosts(limits LimitConfig, routes []route.Route) (list []Unpayable) {
	limits.Policies = WithParents(limits.Policies, routes)
	plans := append([]string{""}, slices.Sorted(maps.Keys(limits.Plans))...)
	for i, entry := range routes {
		at := &route.CompiledRoute{Name: cmp.Or(entry.Name, entry.PathPrefix)}
		replacements := replacementsAt(&entry, limits.Policies)
		for j, rule := range entry.Rules {
			if rule.Cost <= 1 {
				continue
			}
			check := func(policy, plan string, r limiter.Rule) {
				u := Unpayable{Route: i, Rule: j, Policy: policy, Plan: plan, Limit: r}
				if r.Limit > 0 && Never(r, rule.Cost) && !slices.Contains(list, u) {
					list = append(list, u)
				}
			}
			// checkCaller checks the basic limit and the configured policies of one kind of caller.
			checkCaller := func(layer, environment, plan string, layerLimit limiter.Rule) {
				if !emptyOrHas(rule.Environments, environment) {
					return
				}
				replaces := func(p *Limit) bool {
					return p.counts(layer, environment, plan, at) && rule.Overlaps(p.methods) && p.when == nil
				}
				switch {
				case slices.ContainsFunc(replacements, replaces):
				case plan == "":
					check(layer, "", layerLimit)
				default:
					check("", plan, limits.Plans[plan])
				}
				for _, p := range limits.Policies {
					if limit, ok := p.PlanLimits[cmp.Or(plan, PlanNone)]; ok {
						p.Rule = withLimit(p.Rule, limit)
					}
					if p.Shadow || windowless(p.Rule) {
						continue
					}
					if Never(p.Rule, rule.Cost) && rule.Overlaps(p.Methods) {
						l := newConfigured(p, 0)
						// A fixed price takes the place of the rule's cost.
						hasFixedPrice := l.prices != nil && l.prices.At(at.Name).Untagged.Cost != nil
						if l.counts(layer, environment, plan, at) && !hasFixedPrice {
							check(p.Name, "", p.Rule)
						}
					}
				}
			}
			if rule.Anonymous {
				checkCaller(policyAnonymous, state.EnvLive, "", *cmp.Or(entry.AnonymousLimit, &limits.Anonymous))
			}
			admitsUsers := entry.Cookies || emptyOrHas(entry.Credentials, "authorization") || slices.Contains(entry.Credentials, "scheme:Bearer")
			for _, plan := range plans {
				if !emptyOrHas(rule.Plans, cmp.Or(plan, PlanNone)) {
					continue
				}
				checkCaller(policyAPIKey, state.EnvLive, plan, limits.APIKey)
				checkCaller(policyAPIKey, state.EnvTest, plan, limits.APIKey)
				if admitsUsers {
					checkCaller(policyUser, state.EnvLive, plan, limits.User)
				}
			}
		}
	}
	return list
}
