package effects

import (
	"context"
	"net/http"
	"net/netip"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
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
				if p.caller.traits[byNetwork] != "" {
					cell.From = p.caller.address
				}
				for _, l := range p.after.limits {
					for _, q := range p.after.quotes[l.Stored] {
						write := func(asked bool) (http.Header, string) { return q.write(p.after.route, asked) }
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
