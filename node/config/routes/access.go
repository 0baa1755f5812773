package routes

import "sluice/authapi"

// This file has the settings that apply to all requests of a route, whichever rule covers them.

func (v *Checker) access(key string, r *Entry) {
	if r.ForwardToken && r.UpstreamHeaders != "" {
		v.Fail(key+".forward_token", "cannot be used with %s, which is for an upstream that must not get your users' tokens: remove one of the two",
			v.Also(key+".upstream_headers"))
	}
}

func (r *Entry) translateAccess(to *authapi.Route) {
	to.ForwardToken = r.ForwardToken
}
