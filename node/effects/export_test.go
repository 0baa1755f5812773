package effects

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/gateway"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// Cell is one sample with its result.
type Cell struct {
	Method, Host, Path string
	Proxied            bool
	Kind               string
	Credential         *credential.Sample
	SentIn             string
	From               netip.Addr // zero for an address that no setting names
	Result             *Result
	Token              bool // the application gets an issuer's token
	Anonymous          bool
	Sold               bool // it spends a quota or a balance
	Responses          []Response
}

// Response is a made-up response, and the request that gets it.
type Response struct {
	Name, Path string
	AsksUsage  bool // the client asks for the usage of a stream
	Write      func(asked bool) (http.Header, string)
}

// EachCell visits the cells of a whole table.
func EachCell(ctx context.Context, settings *Settings, visit func(*Cell)) error {
	c, err := newComparison(nil, settings)
	if err != nil {
		return err
	}
	areas, _ := c.areas(ctx)
	for _, a := range areas {
		for _, method := range a.methods {
			for _, p := range c.sample(a, method).pairs {
				cell := &Cell{
					Method: method, Host: a.SampleHost, Path: a.SamplePath, Proxied: a.proxied, Kind: string(p.caller.kind),
					Credential: c.credentialOf(p.caller), SentIn: p.caller.traits[byPlace], Result: p.after.result(),
					Token: p.after.token && p.caller.kind == issuerToken, Anonymous: p.after.anonymous,
					Sold: slices.ContainsFunc(p.after.limits, func(s policy.Spending) bool { return s.Sold }),
				}
				if p.after.lacksBalance() { // a refusal does not say whether the route has read the credential
					cell.Anonymous = !c.reads(a, onlyVersion)(p.caller)
				}
				if p.caller.traits[byNetwork] != "" {
					cell.From = p.caller.address
				}
				refunds := func(l policy.Spending) bool {
					return !l.Basic && policy.Refunds(c.after.configured(l.Stored), firstError)
				}
				for _, l := range p.after.limits {
					for _, q := range p.after.quotes[l.Stored] {
						if q.usage == statesError && slices.ContainsFunc(p.after.limits, refunds) { // the policies price different statuses
							continue
						}
						write := func(asked bool) (http.Header, string) {
							header, body := q.write(p.after.route, asked)
							if q.usage == statesError {
								header.Set("Fails", "with a 400")
							}
							return header, body
						}
						cell.Responses = append(cell.Responses, Response{q.name(), q.path(a), q.usage != statesIfAsked, write})
					}
				}
				visit(cell)
			}
		}
	}
	return nil
}

// AreasOf returns the narrowest areas of a change that have a request. covers says which have it.
func AreasOf(ctx context.Context, before, after *Settings, covers func(Request) bool) (narrowest []Request, err error) {
	c, err := newComparison(before, after)
	if err != nil {
		return nil, err
	}
	areas, _ := c.areas(ctx)
	var found []*route.Area
	for i := len(areas) - 1; i >= 0; i-- {
		a := areas[i]
		r, broader := Request{Host: a.Host, Path: a.Path, Exact: a.Exact}, false
		for _, inner := range found {
			broader = broader || inner.Within(a.Area)
		}
		if !a.undescribed() && covers(r) && !broader {
			found, narrowest = append(found, a.Area), append(narrowest, r)
		}
	}
	return narrowest, nil
}

// Compared is one request under two versions.
type Compared struct {
	Request       // with one method
	NewRoute bool // it is at the place of a new route
	Free     bool // its rule has a cost of 0
	Callers  []Fate
}

// Fate is what one caller gets under the old version, and under the new one.
type Fate struct {
	Kind, Role, Issuer, Plan string
	Admitted                 [2]bool
	Anonymous                bool // under the new version
	Charges                  [2]map[Charge]int64
}

// Charge names what a policy asks for a response.
type Charge struct {
	Policy, Response string
	Balance          bool
	// Further means that the previews do not make up this response.
	Further bool
}

// EachComparison visits the requests of a change. The gateway's billing prices them, also for failures with several statuses.
func EachComparison(ctx context.Context, before, after *Settings, visit func(*Compared)) error {
	c, err := newComparison(before, after)
	if err != nil {
		return err
	}
	areas, _ := c.areas(ctx)
	for _, a := range areas {
		for _, method := range a.methods {
			s := c.sample(a, method)
			charges := map[*cell]map[Charge]int64{}
			for _, p := range s.pairs {
				for i, in := range []*cell{p.before, p.after} {
					if in.admitted() && charges[in] == nil {
						charges[in] = c.charges(c.versions[i], s, p.caller)
					}
				}
			}
			out := &Compared{Request: Request{Host: a.Host, Path: a.Path, Exact: a.Exact, Methods: []string{method}}, NewRoute: a.isNew}
			if r := a.routes[1]; r != nil {
				rule := r.Requirement([]byte(method)).Rule
				out.Free = rule != nil && rule.Cost == 0
			}
			for _, p := range c.people(s) {
				out.Callers = append(out.Callers, Fate{
					Kind: string(p.caller.kind), Role: p.caller.traits[byRole], Issuer: p.caller.issuer, Plan: p.caller.traits[byPlan],
					Admitted: [2]bool{p.before.admitted(), p.after.admitted()}, Anonymous: p.after.anonymous,
					Charges: [2]map[Charge]int64{charges[p.before], charges[p.after]},
				})
			}
			visit(out)
		}
	}
	return nil
}

// charges returns what an admitted caller pays under the policies that are a balance, or have prices in some version.
func (c *comparison) charges(v *version, s *sampled, who *caller) map[Charge]int64 {
	at := s.area.Area
	if v == c.before && s.area.origin != nil {
		at = s.area.origin
	}
	var r edge.SampleRequest
	r.SampleMessage = edge.SampleMessage{Method: s.method, Host: at.SampleHost, Target: at.SamplePath, Proxied: s.area.proxied, Client: who.address}
	c.identify(&r, v, who)
	charges := map[Charge]int64{}
	v.sampler.Decide(&r, func(d *edge.Sampled) {
		for _, l := range d.Spending {
			hasPrices := func(v *version) bool {
				p := v.configured(l.Stored)
				return p != nil && (p.Cost.IsSet() || p.Prices != nil)
			}
			balance := l.Rule.Algorithm == limiter.Balance
			if l.Basic || (!balance && !slices.ContainsFunc(c.versions, hasPrices)) {
				continue
			}
			add := func(name, path string, status int, further bool, respond func(bool) (http.Header, string)) {
				units := l.Cost
				if l.ReadsResponse {
					units = gateway.Quote(d, l.Stored, path, status, respond).Units
				} else if policy.Refunds(v.configured(l.Stored), status) {
					units = 0
				}
				charges[Charge{l.Stored, name, balance, further}] = units
			}
			own := c.responses(s, l.Stored)
			for _, r := range c.responses(&sampled{area: s.area, method: http.MethodPost}, l.Stored) {
				if r.usage == statesError { // the failures follow
					continue
				}
				write := func(asked bool) (http.Header, string) { return r.write(d.Route, asked) }
				add(r.name(), r.path(s.area), http.StatusOK, !slices.Contains(own, r), write)
			}
			add("one event", "/", http.StatusOK, true, func(bool) (http.Header, string) {
				return http.Header{"Content-Type": {"text/event-stream"}}, `data: {"choices":[{"delta":{"content":"x"}}]}` + "\n\n"
			})
			for _, status := range []int{400, 429, 500, 502, 503} {
				add(fmt.Sprint(status), "/", status, false, func(bool) (http.Header, string) { return http.Header{}, "" })
			}
		}
	})
	return charges
}
