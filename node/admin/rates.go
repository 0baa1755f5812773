package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/limits/rates"
)

func (a *Server) restoreLimits(r *http.Request, in adminapi.LimitsRestore) (adminapi.LimitsRestored, error) {
	if in.RemoveDead {
		if err := a.cfg.Access.Also(r, adminapi.RemoveMember.Endpoint); err != nil {
			return adminapi.LimitsRestored{}, err
		}
	}
	return a.cfg.Inquiry.rates.Restore(r.Context(), adminhttp.Operator(r), in)
}

// outOfReach returns a note for each bucket whose reset does not reach a share.
func (a *Server) outOfReach(buckets []policy.SubjectBucket) (notes []string) {
	account, names := a.cfg.Inquiry.rates.Account(), a.cfg.Membership.NodeNames()
	for _, b := range buckets {
		if account.Serves || !b.Quota.IsZero() {
			continue
		}
		for _, f := range account.Of(b.Rule) {
			if f.Reason == limiter.ReasonSilent {
				notes = append(notes, fmt.Sprintf("%s: %s", cmp.Or(b.Policy, "the bucket"), missingShare(f, b.Rule, names).Detail))
			}
		}
	}
	return notes
}

// missingShare describes a shortfall of a rule.
func missingShare(f limiter.Shortfall, rule limiter.Rule, names map[string]string) explain.Doubt {
	whole, node := cmp.Or(rule.Burst, rule.Limit), rates.Culprit(f)
	d := explain.Doubt{Node: cmp.Or(names[node], node), Units: f.Units(whole), Cause: f.Reason.String()}
	if f.Reason == limiter.ReasonLost {
		d.Detail = fmt.Sprintf("the share of %s is lost: up to %d of the %d units. They return with a later window, or when they are restored",
			d.Node, d.Units, whole)
	} else {
		d.Detail = fmt.Sprintf("%s does not answer. It holds up to %d of the %d units. They return when it is started or can be reached again",
			d.Node, d.Units, whole)
	}
	return d
}

// explainRate puts the sum of the nodes' explanations into p, which already lists the nodes. ids[i] is the node of parts[i].
func explainRate(p *adminapi.PolicyExplained, cost int64, ids []string, parts []limiter.Explanation, account *rates.Account, names map[string]string) {
	rule := parts[0].Rule
	account.Silent = func(id string, unheard bool) bool { return unheard || !slices.Contains(ids, id) }
	missing := account.Of(rule)
	if p.Generation != 0 { // a reset ends the losses that came before it
		missing = slices.DeleteFunc(missing, func(f limiter.Shortfall) bool {
			i := slices.Index(ids, f.Holder)
			return f.Reason == limiter.ReasonLost && i >= 0 && !parts[i].Lost
		})
	}
	p.Rate = &explain.Rate{Missing: []explain.Doubt{}}
	details := map[limiter.Reason][]string{}
	spendable := (account.Serves || policy.OfSignIn(p.Policy)) &&
		slices.ContainsFunc(parts, func(e limiter.Explanation) bool { return e.PartInDoubt > 0 })
	for _, f := range missing {
		d := missingShare(f, rule, names)
		if f.Reason == limiter.ReasonSilent && account.Returning(f.Holder) {
			d.Detail = fmt.Sprintf("%s %s: up to %d units. They return when the node has taken its shares back", rates.StandInText, d.Node, d.Units)
		}
		if !spendable {
			p.Rate.Missing, details[f.Reason] = append(p.Rate.Missing, d), append(details[f.Reason], d.Detail)
		}
		if i := slices.Index(ids, f.Holder); i >= 0 && f.Reason == limiter.ReasonSilent {
			parts[i].Room, parts[i].Free = 0, nil // it answers this call, but its gossip is cut
		}
		parts[0].Idle = true // Sum then counts only what the nodes can spend
	}
	for i := 0; spendable && i < len(parts); i++ {
		addDoubt(&parts[i])
	}
	sum := limiter.Sum(parts, cost)
	p.Used, p.UsedBefore, p.Remaining, p.Debt = adminapi.Units(sum.Used), adminapi.Units(sum.UsedBefore), sum.Remaining, sum.Debt
	now := slices.MaxFunc(parts, func(x, y limiter.Explanation) int { return cmp.Compare(x.AtMillis, y.AtMillis) }).AtMillis
	if sum.NextMillis == 0 || sum.NextMillis > now {
		why := whyRefusing(p, cost, parts, ids, details)
		p.Rate.Refusing = why.String()
		switch {
		case why == limiter.ReasonUsedUp && len(details[limiter.ReasonSilent]) > 0:
			sum.NextMillis = parts[0].NextMillis // like Retry-After, this counts on the silent nodes' shares of later windows
		case why != limiter.ReasonUsedUp && why != limiter.ReasonCost && why != limiter.ReasonDebt:
			p.Rate.Detail = cmp.Or(strings.Join(details[why], ". Also, "), refusalTexts[why])
		}
		if why.Passing() {
			sum.NextMillis = 0
		}
	}
	if sum.NextMillis != 0 {
		p.NextPass = unixMillis(sum.NextMillis)
	}
}

// noteAdvances corrects the explanation of a rate that would admit the request if running requests had taken no advances.
func noteAdvances(p *adminapi.PolicyExplained, cost, advances int64) {
	if p.Rate.Refusing == limiter.ReasonUsedUp.String() && advances > 0 && p.Remaining+advances >= cost {
		p.Rate.Refusing, p.Rate.Detail, p.NextPass = explain.Held, "running requests hold the last units", nil
	}
}

// addDoubt counts a node's part of the missing shares as if it belonged to the node's share.
func addDoubt(e *limiter.Explanation) {
	free := limiter.Milli(1000 * e.FreeInDoubt)
	e.Used += limiter.Milli(1000*e.PartInDoubt) - free
	e.Room += free
	e.Idle, e.Lost = true, false
	for i := range e.Free {
		e.Free[i] += free
	}
}

// whyRefusing returns why the next request does not pass. missing has an element for each reason for which a share is missing.
func whyRefusing(p *adminapi.PolicyExplained, cost int64, parts []limiter.Explanation, ids []string, missing map[limiter.Reason][]string) limiter.Reason {
	first := &parts[0]
	used := limiter.Milli(p.Used)
	for _, k := range first.Peers {
		if !slices.Contains(ids, k.Peer) && k.Window == first.Window {
			used += k.Used // as the node reported before it fell silent
		}
	}
	windows := first.Rule.Algorithm != limiter.TokenBucket
	switch {
	case cost > cmp.Or(first.Rule.Burst, first.Rule.Limit):
		return limiter.ReasonCost
	case !slices.ContainsFunc(parts, func(e limiter.Explanation) bool { return e.Undecided == 0 }):
		return first.Undecided
	case slices.ContainsFunc(parts, func(e limiter.Explanation) bool { return e.Debt > 0 }):
		return limiter.ReasonDebt
	case slices.ContainsFunc(parts, func(e limiter.Explanation) bool { return e.Shared }):
		return limiter.ReasonOverflow
	case windows && int64(used)/1000+cost > first.Rule.Limit:
		return limiter.ReasonUsedUp
	case len(missing[limiter.ReasonSilent]) > 0:
		return limiter.ReasonSilent
	case len(missing[limiter.ReasonLost]) > 0, slices.ContainsFunc(parts, func(e limiter.Explanation) bool { return e.Lost }):
		return limiter.ReasonLost
	case !windows:
		return limiter.ReasonUsedUp
	case first.Refusal != nil && first.Refusal.Reason == limiter.ReasonLost: // the units were lent to a process that has ended
		return limiter.ReasonLost
	}
	return limiter.ReasonWait
}
