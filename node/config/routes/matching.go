package routes

import (
	"time"

	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/node/base/tomlfile"
)

// IsTemplate reports whether the path has a segment {name} that matches any text.
func (r *Entry) IsTemplate() bool { return !r.literal && route.IsTemplate(r.Path) }

// KeepLiteral makes braces in the path match only themselves, as they did before templateLevel.
func (r *Entry) KeepLiteral() { r.literal = route.IsTemplate(r.Path) }

func (r *Entry) place() string {
	return route.Place(&route.Route{Host: r.Host, PathPrefix: r.Path, Exact: r.Exact, Template: r.IsTemplate()})
}

// AnonymousLimit takes the place of limits.anonymous at a route. The zero value leaves that in force.
type AnonymousLimit struct {
	Limit  int64             `toml:"limit"`
	Window tomlfile.Duration `toml:"window"`
}

// IsSet reports whether the route has its own limit.
func (l AnonymousLimit) IsSet() bool { return l != AnonymousLimit{} }

// rule returns nil unless the limit is set.
func (l AnonymousLimit) rule() *limiter.Rule {
	switch {
	case !l.IsSet():
		return nil
	case l.Window.IsPeriod():
		w, _ := calendar.New(l.Window.String(), "", 0) // every period exists in UTC
		return &limiter.Rule{Limit: l.Limit, Window: int64(w), Algorithm: limiter.FixedWindow}
	}
	return &limiter.Rule{Limit: l.Limit, Window: int64(l.Window.D() / time.Second), Algorithm: limiter.SlidingWindow}
}
