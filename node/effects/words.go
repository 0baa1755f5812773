package effects

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// This file has the words for headings, limits and refusals.

// rankWords begin the headings. Capitals mark what is most often a mistake.
var rankWords = [...]string{
	rankChanges: "changes", rankNewRoute: "new route", rankNewPlan: "a new plan's limits", rankTighter: "tighter", rankSpares: "leaves out",
	rankLooserInPart: "looser in part", rankLooser: "looser", rankCostsMore: "costs more", rankRefuses: "REFUSES some",
	rankRefusesAll:    "REFUSES all",
	rankCheaperInPart: "COSTS LESS in part", rankCheaper: "COSTS LESS", rankFree: "FREE for some", rankSwaps: "LETS SOME IN, and refuses others",
	rankLetsIn: "LETS IN", rankLetsAnybodyIn: "LETS ANYBODY IN",
}

// trialWords begin the heading of a shadow policy's lines, whatever their rank.
const trialWords = "trial, not enforced"

var ownerWords = [...]string{ownerOfKey: "the key's owner", ownerIsOrganization: "the organization"}

var sectionNames = [...]string{sectionWho: "who", sectionLimit: "limit", sectionPays: "pays", sectionApp: "app"}

func either[T any](condition bool, yes, no T) T {
	if condition {
		return yes
	}
	return no
}

// number returns n with commas between its thousands.
func number(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// list returns a text such as "a, b and c".
func list(parts []string, conjunction string) string {
	last := len(parts) - 1
	if last < 1 {
		return strings.Join(parts, "")
	}
	return strings.Join(parts[:last], ", ") + " " + conjunction + " " + parts[last]
}

// prefixed returns text after a prefix, or "" for "".
func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// windowOf returns the window of a rule as the settings write it, or "" if it has none.
func windowOf(r limiter.Rule) string {
	if period, ok := r.Calendar(); ok {
		return period.Period()
	}
	switch {
	case r.Algorithm == limiter.Slots, r.Algorithm == limiter.Balance:
		return ""
	case r.Window%3600 == 0:
		return fmt.Sprintf("%dh", r.Window/3600)
	case r.Window%60 == 0:
		return fmt.Sprintf("%dm", r.Window/60)
	}
	return fmt.Sprintf("%ds", r.Window)
}

var windowWords = map[string]string{"1s": "a second", "1m": "a minute", "1h": "an hour", "day": "a day", "week": "a week", "month": "a month", "year": "a year"}

// ruleText returns a text such as "100 requests a minute".
func ruleText(r limiter.Rule, unit string) string {
	window := windowOf(r)
	switch {
	case r.Algorithm == limiter.Balance:
		return "a balance"
	case r.Algorithm == limiter.Slots:
		window = "at once"
	case windowWords[window] == "":
		window = "in " + window
	default:
		window = windowWords[window]
	}
	if r.Algorithm == limiter.TokenBucket {
		window += " (in bursts of " + number(r.Burst) + ")"
	}
	return number(r.Limit) + " " + unit + either(r.Limit == 1, " ", "s ") + window
}

// algorithmText says what limitText leaves out.
func algorithmText(s *policy.Spending) string {
	if period, ok := s.Rule.Calendar(); ok {
		return ", by the calendar of " + period.String()
	}
	return map[limiter.Algorithm]string{limiter.FixedWindow: ", in fixed windows", limiter.SlidingWindow: ", in a sliding window"}[s.Rule.Algorithm]
}

const noLimit = "none"

// limitText returns a text such as "100 requests a minute for each key". A seller may have meant money, so it has the unit.
func limitText(s *policy.Spending) string {
	countsRequests := !s.ReadsResponse && s.Cost == 1
	return ruleText(s.Rule, either(countsRequests, "request", "unit")) + " " + counterText(s) + prefixed(", if ", s.When)
}

// planLimitsText is limitText for all plans at once.
func (v *version) planLimitsText(s *policy.Spending) string {
	p, general := v.configured(s.Stored), *s
	var plans []string
	for _, plan := range slices.Sorted(maps.Keys(p.PlanLimits)) {
		general.Rule, plans = p.Rule, append(plans, plan+" "+number(p.PlanLimits[plan]))
	}
	return limitText(&general) + prefixed("; by plan: ", strings.Join(plans, ", "))
}

const eachKeyOrUser = "for each key or user"

// narrowed returns the text of a basic limit as it applies to a row's callers, which may be only keys, or only users.
func narrowed(text string, callers callerSet) string {
	var keys, users bool
	for who := range callers {
		keys, users = keys || who.kind.hasKey(), users || !who.kind.hasKey()
	}
	if keys == users {
		return text
	}
	return strings.ReplaceAll(text, eachKeyOrUser, either(keys, "for each key", "for each user"))
}

// counterText says who has one counter. Keys and users have the same words for a basic limit, so that they can share a line.
func counterText(s *policy.Spending) string {
	var names []string
	for _, d := range s.By {
		names = append(names, string(d))
	}
	switch {
	case s.Stored == "anonymous" && !s.OfRoute:
		return "for each address (shared by routes without an anonymous_limit)"
	case s.Basic && s.By[0] != policy.ByAddress:
		return eachKeyOrUser
	case slices.Equal(s.By, []policy.Dimension{policy.ByRoute}):
		return "for ALL callers together"
	case len(names) > 1:
		return "for each combination of " + list(names, "and")
	}
	return "for each " + names[0]
}

// limitAdvice returns what the authors of such a limit often overlook, or "".
func limitAdvice(s *policy.Spending) string {
	switch {
	case s.Basic && s.By[0] == policy.ByKey && s.Rule.IsQuota(true):
		return "A customer with two keys gets twice as much. A policy by owner would count them together."
	case slices.Equal(s.By, []policy.Dimension{policy.ByOrganization}):
		return "An organization has one counter, so all its customers SHARE it. To give each their own, count by owner."
	}
	return ""
}

// visitorLimitText returns the limit of the visitors among admitted callers, as it follows "anybody". Exempt networks have none.
func visitorLimitText(pairs []*pair) string {
	limit, exempt := "", []string(nil)
	for _, p := range pairs {
		switch limits := p.after.limits; {
		case p.caller.kind != visitor:
		case len(limits) > 0 && limits[0].Basic:
			limit = limitText(&limits[0])
		default:
			exempt = distinct.Append(exempt, p.caller.traits[byNetwork])
		}
	}
	if limit == "" {
		return ", without a basic limit"
	}
	return ", with " + limit + prefixed(", for visitors from outside ", strings.Join(exempt, ", "))
}

// sparedText says that a new policy does not count a caller. For visitors, its author may have meant their own limit.
func sparedText(in *cell) string {
	if in.anonymous && len(in.limits) > 0 && in.limits[0].Basic {
		return "NOT counted; they get " + ruleText(in.limits[0].Rule, "request") + " for each address (see anonymous_limit)"
	}
	return "NOT counted"
}

// refusalText says why nobody gets in, as it follows "nobody". It is "" if the callers' refusals differ.
func refusalText(visitors *cell) string {
	switch p := visitors.refusal; {
	case visitors.route == nil:
		return fmt.Sprintf(" (%d), because no route has the path", p.Status)
	case p.Status == http.StatusMethodNotAllowed, p.Code == "no_route":
		return fmt.Sprintf(" (%d), because the route has no rule for the method", p.Status)
	}
	return ""
}

// responsesText names some of all made-up responses. One that states its tokens stands for its variants.
func responsesText(some, all []response) string {
	var names []string
	for _, r := range some {
		plain, other := r, r
		plain.usage, other.streamed = statesTokens, !r.streamed
		name := either(slices.Contains(some, other), "", either(r.streamed, "streamed ", "unstreamed ")) + r.format
		if r == plain || !slices.Contains(some, plain) {
			names = distinct.Append(names, name+usageWords[r.usage])
		}
	}
	return either(len(some) == len(all) && some != nil, "all formats", list(names, "and"))
}

// usageWords follow the format of a response.
var usageWords = [...]string{
	statesCached: " with 1,000 new and 10,000 cached tokens", statesIfAsked: " whose client asks for no usage (see include_usage)",
	streamWithout: "responses of 10 events without usage", statesFields: " with 1,000 in each", statesNothing: "responses that state no cost",
	statesError: "failed requests without usage",
}

// methodsText returns "" for all methods.
func methodsText(r Request) string {
	if !slices.Contains(r.Methods, "*") {
		return list(r.Methods, "and")
	}
	return prefixed("methods other than ", list(r.ExceptMethods, "and"))
}

func (a *area) name() string { return a.Host + a.Path + either(a.Exact, " (exact)", "") }

func (v *version) placeOf(r *route.CompiledRoute) string {
	written := &v.Routes[r.Index]
	return written.Host + written.PathPrefix + either(written.Exact, " (exact)", "")
}

func upstreamText(r *route.CompiledRoute) string {
	if r.Upstreams == nil {
		return "no upstream: a proxy asks"
	}
	return list(upstreamsOf(r), "or") + either(r.Settings.StripPrefix, " without the route's prefix", "")
}

func tokenText(in *cell) string { return either(in.token, "passed on", "removed (see forward_token)") }
