package effects

import (
	"cmp"
	"fmt"
	"strings"

	"sluice/authapi/base/distinct"
)

// This file lists what lines can be about, and which settings each of those shows.

// topic is what a line is about. Within a section and a policy, the text has the topics in this order.
type topic int

const (
	topicNone topic = iota
	topicNeeds
	topicAccounts
	topicRoles
	topicNoBalance
	topicIssuer
	topicPlaces
	topicOthers // callers whose admission no other line explains
	topicBasic
	topicRouteCost
	topicCounted // a policy begins or ceases to count callers
	topicLimit
	topicSpared
	topicPrice
	topicSurcharges
	topicDefault
	topicPerEvent
	topicUnpriced
	topicResponses
	topicHold
	topicRefund
	topicBalance
	topicUpstream
	topicToken
	topicOwner
	topicMetadata
)

const (
	placeFields = "path host exact parent"
	priceFields = "token_prices cost_header cost_fields cost_per_million prices"
	ruleFields  = "limit window algorithm burst time_zone anchor_day by when plan_limits"
	countFields = ruleFields + " " + priceFields + " routes plans layers environments methods shadow"
)

// topics has the name of each topic, and the settings whose change it shows: those of its routes, of its policy, and others.
var topics = map[topic]struct{ name, route, policy, global string }{
	topicNeeds:      {route: "rules allowed_networks", global: "scopes"},
	topicAccounts:   {name: "ordinary accounts", route: "rules", global: "scopes auth.registration"},
	topicRoles:      {name: "roles of signed-in users", route: "rules", global: "scopes"},
	topicNoBalance:  {name: "refused for lack of a balance", route: "rules"},
	topicIssuer:     {route: "rules"},
	topicPlaces:     {name: "credentials are read from", route: "credentials cookies"},
	topicOthers:     {route: "rules", global: "scopes"},
	topicBasic:      {name: "basic limit", route: "anonymous_limit basic_limit", global: "limits.exempt_networks"},
	topicRouteCost:  {name: "units that a request counts", route: "rules"},
	topicCounted:    {route: "rules tag_header tag_field include_usage", policy: countFields, global: "limits.exempt_networks"},
	topicLimit:      {policy: ruleFields},
	topicPrice:      {route: "rules tag_header tag_field", policy: priceFields},
	topicSurcharges: {name: "surcharges", policy: "cost_header cost_fields cost_per_million prices"},
	topicDefault:    {name: "no usage stated", policy: "cost_default prices"},
	topicPerEvent:   {name: "unfinished stream", policy: "cost_per_event prices"},
	topicUnpriced:   {name: "responses that miss their price", route: "include_usage"},
	topicHold:       {name: "hold", policy: "hold hold_per_kib prices"},
	topicRefund:     {name: "refund", policy: "refund"},
	topicBalance:    {name: "balance", policy: "by"},
	topicToken:      {name: "issuer's token", route: "forward_token"},
	topicOwner:      {name: "owner"},
	topicMetadata:   {name: "key's metadata"},
}

// subject says in words what the line is about.
func (l *line) subject() string {
	if l.topic == topicIssuer {
		return "tokens of " + l.detail
	}
	return strings.TrimPrefix(prefixed(", ", l.policy)+prefixed(", ", l.detail)+prefixed(", ", topics[l.topic].name), ", ")
}

// below returns the keys of an entry's fields, which are separated by spaces.
func below(entry, fields string) (keys []string) {
	for field := range strings.FieldsSeq(fields) {
		keys = append(keys, entry+"."+field)
	}
	return keys
}

// shownBy returns the keys of the settings whose change a row shows at an area.
func (m *merger) shownBy(r *row, a *area) []string {
	t := topics[r.topic]
	keys := append(strings.Fields(t.global), below("limits.policies."+r.policy, t.policy)...)
	if r.rank == rankLetsAnybodyIn {
		t.route += " anonymous_limit"
	}
	for _, at := range a.routes {
		if at != nil {
			keys = append(keys, below("routes."+cmp.Or(m.later[at], at).Name, t.route+" "+placeFields)...)
		}
	}
	switch {
	case r.topic == topicIssuer:
		keys = append(keys, below(fmt.Sprintf("auth.issuers.%q", r.detail), "issuer audience require routes")...)
	case r.topic == topicCounted && r.kind == Opens && m.after.named(r.policy) == nil:
		keys = append(keys, "limits.policies."+r.policy)
	case r.topic == topicBasic:
		for who := range r.yes {
			keys = distinct.Append(keys, m.basicLimitKeys(who)...)
		}
	}
	return keys
}

// basicLimitKeys returns the settings that can have a caller's basic limit.
func (c *comparison) basicLimitKeys(who holder) []string {
	switch plan := who.traits[byPlan]; {
	case who.kind == visitor:
		return []string{"limits.anonymous"}
	case plan != "":
		return []string{"plans." + c.planName(plan)}
	case who.kind.hasKey():
		return []string{"limits.api_key"}
	}
	return []string{"limits.user"}
}
