package policy

import (
	"net/http"
	"slices"
	"strconv"

	"sluice/authapi/policy/price"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/quota"
)

// This file decides what a request pays. "What a request pays" in docs/sell/charges.md says the same to users.
//
// A rate protects the service, so an admitted request spends it even if it fails. A quota or a balance pays for what
// the customer got. A rate whose cost is read from the response follows the same rule as they do if the upstream closes
// the connection before its header: the request spends nothing.

// EndKind is a way in which an admitted request can end.
type EndKind uint8

const (
	// Passed means that Sluice has done its own part: it has handled a check or an API request, or has forwarded the request.
	Passed EndKind = iota
	// Undone means that the request must not be counted, for example because this node returns 503.
	Undone
	// Failed means that Sluice responds with another error, and that no upstream has handled the request.
	Failed
	// WrongPassword is Failed for a sign-in. The guard counts such failures.
	WrongPassword
	// Unserved means that an upstream has not responded to a request that cannot have caused expensive work: a HEAD, or a
	// request whose body the upstream did not read.
	Unserved
	// Unanswered means that an upstream got the whole request, and has not answered.
	Unanswered
	// Answering means that an upstream's response is still being read. Its header has arrived, unless the client has got a 504.
	Answering
	// Answered means that an upstream's response has completed or was interrupted.
	Answered
	// Cut means that this node has cancelled the request, because it is stopping or has lost the request's slots.
	Cut
	// Killed means that the process has died. No code runs then, so it describes what the usage report shows.
	Killed
	// Settled means that the request's hold was settled, or has expired with a cost of 0.
	Settled
)

// Ending describes how an admitted request has ended.
type Ending struct {
	Kind   EndKind
	Status int           // of the upstream's response; 0 without one
	Answer *price.Answer // required with a Status, if a policy reads its cost from the response
	Tag    string        // stated by the response
	Cost   int64         // stated by the settlement
	// GatewayStatus is 502 or 504 if the client gets that gateway error and no part of an upstream's response. Otherwise it is 0.
	GatewayStatus int
	// Dropped means that the upstream has closed or reset its connection before the end of a header.
	Dropped bool
}

// timedOut reports whether the client has got a 504. It then pays only what the upstream states.
func (e *Ending) timedOut() bool { return e.GatewayStatus == http.StatusGatewayTimeout }

// tariff is how one policy charges one request.
type tariff struct {
	advance   int64       // what the policy takes at admission
	routeCost int64       // what it charges without a stated cost: usually the route's cost
	least     int64       // a fixed price, which a settlement can raise but not lower; see quota.HoldPart.Least
	prices    *price.List // nil unless the response decides the cost
	refund    statuses    // the statuses for which the request pays nothing

	byTag   bool // the response's tag chooses among the prices
	byModel bool // if the route finds no tag, the response's model is the tag
	stated  bool // a service has stated routeCost
	held    bool // the settlement of a hold states the cost
	sold    bool // a customer's quota or balance
	balance bool
	// estimated is that of the [limiter.Charge].
	estimated bool
	slots     bool
	signIn    bool // the policy for sign-ins
}

// basis describes how an amount was determined.
type basis uint8

// unstated reports whether the amount was estimated or waived, because no response has stated a final cost.
func (b basis) unstated() bool { return b != notYet && b != fixed && b != asStated }

const (
	notYet    basis = iota // a later ending decides; all other amounts are final
	fixed                  // the route's cost or a fixed price, or nothing for a request that was not served
	asStated               // by the upstream's response, or by a service
	byDefault              // the upstream should have stated it
	waived                 // less than usual, because the upstream or this node has failed
	byEvents               // a stream has no final cost, so its events were counted
	byBytes                // a non-streaming response was interrupted, so its bytes were counted
)

// basisNames has the names that the request log shows.
var basisNames = [...]string{
	fixed: requestlog.BasisFixed, asStated: requestlog.BasisStated, byDefault: requestlog.BasisDefault, waived: requestlog.BasisWaived,
	byEvents: requestlog.BasisEvents, byBytes: requestlog.BasisBytes,
}

// pays returns what the policy charges in total for a request with this ending. It changes nothing.
func (t *tariff) pays(e *Ending) (int64, basis) {
	awaitsEnd := t.prices != nil || t.held || t.slots // of the response, or of the hold
	switch {
	case e.Kind == Passed && awaitsEnd:
		return 0, notYet
	case t.slots: // they are only held, and never spent
		return 0, fixed
	case e.Kind == Undone:
		return 0, fixed
	case t.refunds(e), t.excuses(e):
		return 0, waived
	}
	switch e.Kind {
	case Failed, WrongPassword:
		if t.sold { // the customer has received nothing
			return 0, fixed
		}
		// If wrong passwords spent sign-ins, a script with an old password would lock out everyone at its address.
		if t.signIn && e.Kind == WrongPassword {
			return 0, fixed
		}
	case Killed:
		// These advances are only held, in memory. A rate still counts its advance, but no invoice may show an estimate.
		if t.balance || t.estimated {
			return 0, fixed
		}
	case Settled:
		if t.held {
			return quota.SettledCost(e.Cost, t.least), asStated
		}
	case Unanswered, Answering, Answered, Cut:
		if t.prices != nil {
			return t.paysForAnswer(e)
		}
	}
	if t.stated {
		return t.routeCost, asStated
	}
	return t.routeCost, fixed
}

// tag returns the tag that chooses among the policy's prices, or "".
func (t *tariff) tag(e *Ending) string {
	if t.prices == nil || e.Kind == Answering { // until then, the body is being scanned
		return e.Tag
	}
	return price.ChooseTag(t.prices, e.Answer, e.Tag, t.byModel)
}

// refunds reports whether the policy's refund list has the status of the upstream, or that of the gateway's own error.
func (t *tariff) refunds(e *Ending) bool {
	return t.refund.has(e.Status) || t.refund.has(e.GatewayStatus)
}

// excuses reports whether the request is free because of a failure before the response has begun. After a failure of the upstream, a
// fixed price and the route's cost may still apply.
func (t *tariff) excuses(e *Ending) bool {
	readsCost := t.prices != nil && t.prices.For(e.Tag).Finder != nil
	neverCame := e.Kind == Unanswered && e.timedOut() && t.prices != nil && (readsCost || t.byTag)
	return e.Status == 0 && (e.Kind == Cut || (e.Dropped && readsCost) || neverCame)
}

// paysForAnswer is pays for a policy that reads its cost from the response.
func (t *tariff) paysForAnswer(e *Ending) (int64, basis) {
	tag := t.tag(e)
	row := t.prices.For(tag)
	switch {
	case t.byTag && e.Kind == Answering:
		// The body may still bring the tag. A charge now would bill a cheap model at the price for unknown ones.
		return 0, notYet
	case t.byTag && e.Kind == Cut && tag == "" && !row.Finder.CountsEvents(e.Answer):
		// The price for an unknown tag is usually the highest, and it is this node's fault that the tag is unknown.
		return 0, waived
	case row.Finder == nil: // a fixed price, or the route's cost, applies even if the response is interrupted
		return row.CostOr(t.routeCost), fixed
	case e.Kind == Answering && e.Answer == nil:
		return 0, notYet
	case e.Kind == Answering:
		if cost, ok := row.Finder.Early(e.Answer); ok {
			return cost, asStated
		}
		return 0, notYet
	}

	defaultCost := max(row.DefaultCost(t.advance), t.routeCost)
	stated, outcome := row.Finder.Judge(e.Answer)
	switch {
	case outcome == price.Stated:
		return stated, asStated
	case e.timedOut():
		return stated, waived
	case price.Subscribed(e.Answer) && !t.byTag:
		// A subscription has no end at which it could state a final cost, and its events are not a model's output.
		if stated > 0 {
			return stated, asStated
		}
		return t.routeCost, fixed
	case outcome == price.Counted:
		return row.Finder.AddEvents(e.Answer, stated, defaultCost), byEvents
	case outcome == price.Measured:
		return max(stated, row.Finder.ByBytes(e.Answer, defaultCost)), byBytes
	case e.Kind == Cut, outcome == price.ProviderFault:
		// The customer must not pay the default cost for a response that this node or the provider interrupted.
		return stated, waived
	case outcome == price.Unserved:
		// An error, or a response without a body, must not cost as much as an expensive response.
		return max(stated, t.routeCost), fixed
	default:
		// The upstream may have done more than it has stated. If only the stated cost counted, a client could ask for
		// a response without token counts, and get it for free.
		return max(stated, defaultCost), byDefault
	}
}

// countsUnits reports whether a usage report without a policy shows the route's cost for a request with this ending.
// It does if the request spends its quotas, or would if it had any.
func countsUnits(items []item, e *Ending) bool {
	if e.Status == 0 { // without a response, quotas differ only in their refund lists
		anyQuota := tariff{advance: 1, routeCost: 1, sold: true}
		units, _ := anyQuota.pays(e)
		if units == 0 {
			return false
		}
	}
	refunded := false
	for i := range items {
		it := &items[i]
		switch {
		case it.shadow: // a shadow policy must not change an invoice
		case it.refunds(e):
			refunded = true
		case it.sold: // one quota or balance that keeps its charge outweighs the refunds of the others
			return true
		}
	}
	return !refunded
}

// statuses lists HTTP statuses such as 429, and classes by their first digit.
type statuses []int

// parseStatuses parses strings such as "429" and "5xx". It skips those that are not error statuses.
func parseStatuses(texts []string) (list statuses) {
	for _, text := range texts {
		if text == "4xx" || text == "5xx" {
			list = append(list, int(text[0]-'0'))
			continue
		}
		n, err := strconv.Atoi(text)
		if err == nil && len(text) == 3 && n >= 400 && n < 600 {
			list = append(list, n)
		}
	}
	return list
}

// Refunds reports whether the policy's refund setting has the status or its class.
func Refunds(p *Policy, status int) bool { return parseStatuses(p.Refund).has(status) }

// has reports whether the list has the status or its class.
func (s statuses) has(status int) bool {
	return slices.Contains(s, status) || slices.Contains(s, status/100)
}
