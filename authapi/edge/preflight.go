package edge

import (
	"bytes"
	"errors"
	"net/http"

	"sluice/authapi/internal/header"
	"sluice/authapi/policy"
	"sluice/authapi/requestlog"
	"sluice/authapi/web"
)

// This file is about the CORS preflights that Sluice does not handle itself. Anybody can send one, and a handler that ignores the
// method treats it like a GET.

// PreflightCures says how a route can serve web pages on other origins.
const PreflightCures = "If the page is yours, list its origin in the route's cors.origins, and the gateway answers its preflights. " +
	"If your application handles CORS itself, set forward_preflights = true in the route instead. Forward auth needs that second way, " +
	"and anybody then gets the body of the application's response to a preflight (docs/protect/routes.md#web-pages-on-other-origins)"

// IsUncheckedPreflight reports whether an admitted request is a preflight that no credential has got past its route's rules.
func (c *Call) IsUncheckedPreflight() bool {
	n := &c.to.need
	return n.Preflight && (n.Waived || c.Credential == nil)
}

// noteRefusedPreflight tells the operators if a request that has failed with err is a preflight that its route does not forward.
// The page's developer sees only a CORS error.
func (c *Call) noteRefusedPreflight(err error) {
	r := c.to.need.Route
	if !c.to.need.Preflight || r == nil || !isRefusal(err) {
		return
	}
	cause := r.PreflightsOff(c.edge.cfg.HTTP.NoPreflights)
	if cause == "" {
		return
	}
	c.Blame(cause)
	// `sluice probe` sends a preflight in order to see it refused.
	probed := bytes.Contains(c.described.queryOr(&c.HTTP.Request), []byte(requestlog.ProbeParameter+"="))
	if probed || !c.routing.refusedPreflights[r.Slot()].Note(c.Now) {
		return
	}
	const maxOrigin = 300 // bytes
	origin := c.Header.Get(header.Origin)
	c.edge.log.Warn("a CORS preflight was refused, so a web page on another origin cannot call this route",
		"route", r.Name, "origin", string(origin[:min(len(origin), maxOrigin)]), "cure", PreflightCures, c.LogIDs())
}

// isRefusal reports whether err comes from a rule or a limit, and not from a node that cannot decide.
func isRefusal(err error) bool {
	if p, ok := errors.AsType[*web.Problem](err); ok {
		return p.Status < http.StatusInternalServerError
	}
	return errors.Is(err, policy.ErrRefused)
}

// RefusedPreflights returns the names of the routes that forward no preflights, and have refused one in the last ten minutes.
func (e *Edge) RefusedPreflights() (names []string) {
	current := e.routing.Load()
	for _, r := range current.live.Routes() {
		if current.refusedPreflights[r.Slot()].Recent(e.clock()) {
			names = append(names, r.Name)
		}
	}
	return names
}
