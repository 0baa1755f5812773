package edge

import (
	"bytes"
	"errors"
	"net/http"
	"regexp"

	"sluice/authapi/policy"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file is about the CORS preflights that Sluice does not handle itself. Anybody can send one, and a handler that ignores the
// method treats it like a GET.

// IsUncheckedPreflight reports whether an admitted request is a preflight that no credential has got past its route's rules.
func (c *Call) IsUncheckedPreflight() bool {
	n := &c.to.need
	return n.Preflight && (n.Waived || c.Credential == nil)
}

// plainOrigin matches an origin that the status may show. Any client can choose one, so it must not be able to form a sentence.
var plainOrigin = regexp.MustCompile(`^[a-z]{1,20}://[A-Za-z0-9.:_\[\]-]{1,100}$`)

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
	if bytes.Contains(c.described.queryOr(&c.HTTP.Request), []byte(requestlog.ProbeParameter+"=")) {
		return
	}
	c.edge.cfg.Warnings.Report(warning.RefusedPreflight, r.Name, func() []any {
		const maxOrigin = 300 // bytes
		origin := c.Header.Get(header.Origin)
		if plainOrigin.Match(origin) {
			c.edge.cfg.Warnings.Describe(warning.RefusedPreflight, r.Name, " from "+string(origin))
		}
		return []any{"route", r.Name, "origin", string(origin[:min(len(origin), maxOrigin)]), c.LogIDs()}
	})
}

// isRefusal reports whether err comes from a rule or a limit, and not from a node that cannot decide.
func isRefusal(err error) bool {
	if p, ok := errors.AsType[*web.Problem](err); ok {
		return p.Status < http.StatusInternalServerError
	}
	return errors.Is(err, policy.ErrRefused)
}
