package effects

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// This file words limits and refusals.

// number returns n with commas between its thousands.
func number(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0; i -= 3 {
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

// ruleText returns a text such as "100 a minute".
func ruleText(r limiter.Rule) string {
	window := windowOf(r)
	switch {
	case r.Algorithm == limiter.Balance:
		return "a balance"
	case r.Algorithm == limiter.Slots:
		return number(r.Limit) + " at once"
	case windowWords[window] == "":
		window = "in " + window
	default:
		window = windowWords[window]
	}
	if r.Algorithm == limiter.TokenBucket {
		window += " (in bursts of " + number(r.Burst) + ")"
	}
	return number(r.Limit) + " " + window
}

// algorithmText says what ruleText leaves out.
func algorithmText(r limiter.Rule) string {
	if period, ok := r.Calendar(); ok {
		return " by the calendar of " + period.String()
	}
	return map[limiter.Algorithm]string{limiter.FixedWindow: " in fixed windows", limiter.SlidingWindow: " in a sliding window"}[r.Algorithm]
}

// eachCaller ends the text of a basic limit. Keys and users have the same, so that they can share a row.
const eachCaller = " for each key or user"

const sharedByRoutes = " (shared by all routes without an anonymous_limit)"

// limitText returns a text such as "100 a minute for each key".
func limitText(s *policy.Spending) string {
	text := ruleText(s.Rule)
	if !s.Basic && s.Prices == nil && s.Cost == 1 && s.Rule.Algorithm != limiter.Balance { // a seller may have meant money
		amount, window, _ := strings.Cut(text, " ")
		text = amount + map[bool]string{true: " request ", false: " requests "}[s.Rule.Limit == 1] + window
	}
	switch {
	case s.Stored == "anonymous" && !s.OfRoute:
		return text + " for each address" + sharedByRoutes
	case s.Basic && s.By[0] != policy.ByAddress:
		return text + eachCaller
	case slices.Equal(s.By, []policy.Dimension{policy.ByRoute}):
		return text + " for ALL callers together"
	case slices.Equal(s.By, []policy.Dimension{policy.ByOrganization}):
		return text + " for each organization (all of a seller's customers SHARE one counter)"
	}
	var names []string
	for _, d := range s.By {
		names = append(names, string(d))
	}
	if len(names) > 1 {
		return text + " for each combination of " + list(names, "and")
	}
	return text + " for each " + names[0]
}

// basicText says which basic limit an admitted caller has.
func basicText(c *cell) string {
	if len(c.limits) == 0 {
		return "{are} not limited"
	}
	return "get{s} " + limitText(&c.limits[0])
}

// termsText returns the limits and prices of a caller that is admitted. It leaves out the basic limit of a credential, unless that
// does not apply.
func (c *comparison) termsText(p *pair) string {
	is := p.after
	var parts []string
	if !slices.ContainsFunc(is.limits, func(s policy.Spending) bool { return s.Basic }) {
		parts = append(parts, map[bool]string{true: "skip{s} the limit for visitors", false: "skip{s} the basic limit"}[is.anonymous])
	}
	for i := range is.limits {
		switch s := &is.limits[i]; {
		case !s.Basic || s.By[0] == policy.ByAddress:
			parts = append(parts, c.spendingText(is, s, c.isNew(s.Stored)))
		case s.Cost > 1:
			parts = append(parts, "spend{s} "+number(s.Cost)+" of the basic limit for a request")
		}
	}
	if c.after.sells && !is.pays() {
		parts = append(parts, "spend{s} no quota or balance")
	}
	return prefixed(", and ", strings.Join(parts, ", and "))
}

// spendingText says what a policy does to a request. Unless inFull is set, it leaves out a limit that differs by plan.
func (c *comparison) spendingText(in *cell, s *policy.Spending, inFull bool) string {
	var cost string
	switch {
	case s.ReadsResponse:
		cost = quotesText(nil, in.quotes[s.Stored])
	case s.Cost > 1 || s.Rule.Algorithm == limiter.Balance:
		cost = number(s.Cost)
	}
	switch {
	case s.Rule.Algorithm == limiter.Balance && s.ReadsResponse:
		return fmt.Sprintf("pay{s} from %q: %s", s.Policy, cost)
	case s.Rule.Algorithm == limiter.Balance:
		return fmt.Sprintf("pay{s} %s from %q", cost, s.Policy)
	}
	cost = prefixed(", where a request counts ", cost)
	switch {
	case s.Basic && s.By[0] != policy.ByAddress:
		return "spend{s} the basic limit" + cost
	case s.Basic:
		return "get{s} " + limitText(s) + cost
	case !inFull && c.after.variesByPlan(s.Stored):
		return fmt.Sprintf("spend{s} %q%s", s.Policy, cost)
	}
	return fmt.Sprintf("get{s} %s under %q%s%s", limitText(s), s.Policy, cost, hiddenText(in, s))
}

// hiddenText says so if the caller's basic limit admits less than s, both at once and over time. Authors often expect s to raise it.
func hiddenText(in *cell, s *policy.Spending) string {
	basic := &in.limits[0]
	comparable := basic.Basic && !s.Basic && windowOf(s.Rule) != "" && !s.ReadsResponse && s.Cost == basic.Cost
	if !comparable || !slices.Contains(s.By, basic.By[0]) || capacity(basic.Rule) > capacity(s.Rule) {
		return ""
	}
	windows := (s.Rule.Length() + basic.Rule.Length() - 1) / basic.Rule.Length() // of basic in one of s, rounded up
	hidden := float64(basic.Rule.Limit)*float64(windows)+float64(basic.Rule.Burst) < float64(s.Rule.Limit)
	if s.Rule.Algorithm == limiter.TokenBucket { // its window only states a rate
		hidden = float64(s.Rule.Limit)*float64(basic.Rule.Length()) > float64(basic.Rule.Limit)*float64(s.Rule.Length())
	}
	switch {
	case !hidden:
		return ""
	case basic.By[0] == policy.ByAddress:
		return ", but NEVER reach{es} that: " + ruleText(basic.Rule) + " refuses first (raise the route's anonymous_limit)"
	}
	return ", but NEVER reach{es} that: the basic limit of " + ruleText(basic.Rule) + " refuses first (raise it, or write basic_limit = false in the route)"
}

// uncountedText says that new limits skip a caller.
func (c *comparison) uncountedText(is *cell, added []policy.Spending) string {
	var names []string
	for _, l := range added {
		names = append(names, strconv.Quote(l.Policy))
	}
	text := "{are} NOT counted by " + list(names, "or")
	switch {
	case len(is.limits) != 1 || !is.limits[0].Basic:
		return text
	case is.limits[0].By[0] == policy.ByAddress:
		return text + ", and get{s} " + ruleText(is.limits[0].Rule) + " for each address (see the route's anonymous_limit)"
	case len(c.plans) > 1:
		return text + ", and get{s} the basic limit"
	}
	return text + ", and get{s} " + ruleText(is.limits[0].Rule)
}

// reasonText returns the reason for a refusal after a comma, or "" if the callers' name shows it.
func reasonText(c *cell) string {
	switch p := c.refusal; {
	case p.Code == "insufficient_balance":
		return fmt.Sprintf(", because they cannot have a balance of %q (a rule with cost = 0 is free)", p.Policy)
	case p.Status == http.StatusTooManyRequests:
		return ", because a limit allows less than one request"
	case p.Code == "insufficient_scope" && strings.Contains(string(p.Setting()), "scopes.self_service"):
		return ", because scopes.self_service lacks the scope"
	case c.route == nil && (p.Status == http.StatusNotFound || p.Code == "no_route"):
		return ", because no route has the path"
	case p.Status == http.StatusMethodNotAllowed, p.Code == "no_route":
		return ", because the route has no rule for the method"
	}
	return ""
}

func upstreamText(r *route.CompiledRoute) string {
	switch urls := list(upstreamsOf(r), "or"); {
	case urls == "":
		return "no upstream"
	case r.Settings.StripPrefix:
		return urls + " without the route's prefix"
	default:
		return urls
	}
}

func ownerText(owner string) string {
	switch owner {
	case "":
		return "no owner"
	case ownerIsOrganization:
		return "the organization as the owner"
	}
	return owner
}
