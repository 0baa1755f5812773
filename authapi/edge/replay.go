package edge

import (
	"errors"
	"net/netip"
	"strings"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/requestlog"
	"sluice/raftfsm/state"
)

// This file decides a recorded request again, under the settings and the state of now. Start with [Edge.Replay].

// Replayed is the decision about a repeated request, up to the limits' counters. One node knows only a part of those.
type Replayed struct {
	Route  string     // "" for none
	Client netip.Addr // zero if the decision knows no address
	// Rejection is the error that the request gets whatever its limits have left, or nil.
	Rejection error
	// Buckets are those of [policy.Decision.Buckets].
	Buckets []policy.SubjectBucket
	// Denial is the error that the request gets if its limits admit it, or nil.
	Denial error
}

// Replay takes a recorded request of a key or a user through the checks of a real one. It spends and records nothing. It returns nil
// if the record says too little, if its route is gone, or if this node decides no request.
func (e *Edge) Replay(r *requestlog.Record) *Replayed {
	if e.unavailable() || r.Terms == nil || r.Terms.Flags&requestlog.Incomplete != 0 {
		return nil
	}
	c := e.beginCall(new(fasthttp.RequestCtx))
	defer c.release()
	c.Client.Addr, _ = netip.ParseAddr(r.Client) // the zero address is an unknown client
	cred, rejection := e.replayedCredential(c, r)
	if rejection == nil {
		c.Credential, c.Principal = cred, cred.Principal
	}
	cost, ok := c.enterRecorded(r)
	if !ok {
		return nil
	}
	if allowed := c.to.need.Access.Networks; allowed != nil {
		if outside := e.checkStated(allowed, c.recordedClient(r)); outside != nil {
			rejection = outside
		}
	}
	out := &Replayed{Client: c.recordedClient(r), Rejection: rejection}
	if c.to.target != nil {
		out.Route = c.to.target.Name
	}
	if rejection != nil {
		return out
	}
	c.gatherCaller(cred, cost)
	out.Buckets, out.Denial = c.decision.Buckets(), c.checkResults.denial
	stale := !e.auth.serveStale && !e.cfg.Cluster.Fresh()
	if stale || errors.Is(c.decision.DryRun(), state.ErrUnavailable) {
		out.Rejection = state.ErrUnavailable
	}
	return out
}

// recordedClient returns the address of a recorded request's client, or the zero address if that is not known.
func (c *Call) recordedClient(r *requestlog.Record) netip.Addr {
	if r.Terms.Via == requestlog.ViaService && r.Terms.Flags&requestlog.NamesClient == 0 {
		return netip.Addr{} // the record has the service's address
	}
	return c.Client.Addr
}

// replayedCredential returns what the credential of a recorded request is now, or the error that the request gets for it.
func (e *Edge) replayedCredential(c *Call, r *requestlog.Record) (cred *credential.Entry, err error) {
	client := c.recordedClient(r)
	switch {
	case client.IsValid() && e.blocked(client, c.Now):
		return nil, errBlocked()
	case r.KeyID != "":
		cred, err = e.cfg.Credentials.AssumeKey(c.Settings, r.KeyID, r.Terms.Flags&requestlog.ReplacedSecret != 0, c.Now)
	default:
		cred, err = e.cfg.Credentials.AssumeUser(c.Settings, r.UserID, r.OrganizationID)
	}
	if err != nil {
		return nil, err
	}
	if outside := cred.CheckUse(client); outside != nil {
		return nil, outside
	}
	return cred, nil
}

// enterRecorded gives the call the destination, the stated cost and the denial of a recorded request. It returns the request's cost.
func (c *Call) enterRecorded(r *requestlog.Record) (cost int64, ok bool) {
	t := r.Terms
	need, ok := c.recordedNeed(r)
	if !ok {
		return 0, false
	}
	need.Chosen.Assumed = true
	c.to.enterDescribed(need)
	cost = c.to.cost()
	switch t.Via {
	case requestlog.ViaGateway:
		if need.Route == nil || need.Route.Upstreams == nil {
			return 0, false
		}
		c.HTTP.Request.Header.SetMethodBytes(t.Method)
		if t.ContentLength >= -1 { // fasthttp has a lower number for a request without a body
			c.HTTP.Request.Header.SetContentLength(int(t.ContentLength))
		}
		c.to.kind = KindGateway
		c.to.enterGateway(c.routing)
		c.checkResults.denial = c.permitProxied()
	case requestlog.ViaForwardAuth:
		query := &checkOptions{scoped: new(fasthttp.Args)}
		for scope := range strings.FieldsSeq(t.Scopes) {
			query.scoped.Add("scope", scope)
		}
		c.to.kind, c.to.route = KindCheck, describedRoute
		cost = c.raiseCost(t.Cost)
		c.checkResults.denial = c.permitDescribed(query)
	case requestlog.ViaService:
		q := Check{Need: need, Scopes: t.Scopes, Stated: t.Cost, Hold: t.Hold, DryRun: true}
		claimed := t.Flags&(requestlog.NamesClient|requestlog.Trusted) == requestlog.NamesClient
		c.to.kind, c.statedCost = kindOnBehalf, statedCost{tag: t.Tag, trust: policy.Trust(t.Trust), claimedAddr: claimed}
		q.applyTo(c, nil)
	default: // of a later release
		return 0, false
	}
	return cost, true
}

// recordedNeed returns what a recorded request has to meet now. The path goes before the route's name, because new settings may
// lead it to another route.
func (c *Call) recordedNeed(r *requestlog.Record) (n route.Requirement, ok bool) {
	t := r.Terms
	byPath := t.Via == requestlog.ViaGateway || t.Flags&requestlog.Described != 0
	switch named := c.Settings.Route([]byte(r.Route)); {
	case byPath && r.HasWholePath():
		d := newForwardedRequest(string(t.Method), "", r.Host, r.Path)
		cfg := &c.edge.cfg.HTTP
		// The record lacks the site. The host had equal routes, or the record would be incomplete.
		return d.Need(c.Settings, nil, c.Header, t.Via == requestlog.ViaForwardAuth && cfg.RoutesDefaultAllow, cfg.NoPreflights), true
	case named != nil:
		n = c.Settings.Requirement(named, t.Method)
		if n.Rule == nil {
			n.Bad = errNoRoute(named)
		}
		return n, true
	}
	n.Methods.Sent = t.Method
	return n, !byPath && r.Route == ""
}

// flagTerms notes what a replay must know about a request that has ended with this error code.
func (c *Call) flagTerms(code string) {
	p, failed := c.Principal, c.checkResults.failedKey
	deniedToken := p.KeyID != "" && p.TokenID != "" && c.checkResults.denial != nil // it may have fewer scopes than its key
	switch {
	case p.Foreign != nil, deniedToken, code == "csrf_failed", code == "malformed_request", code == "site_mismatch":
		c.record.entry.Terms.AddFlags(requestlog.Incomplete)
	case failed != nil && failed.Why == replica.WhyReplaced:
		c.record.entry.Terms.AddFlags(requestlog.ReplacedSecret)
	}
}
