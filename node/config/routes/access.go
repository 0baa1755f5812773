package routes

import (
	"errors"
	"fmt"
	"net/netip"

	"sluice/authapi/policy/route"
	"sluice/authapi/web"
	"sluice/node/base/logging"
)

// This file has the settings that apply to all requests of a route, whichever rule covers them.

func (v *Checker) access(key string, r *Entry) {
	if r.ForwardToken && r.UpstreamHeaders != "" {
		v.Fail(key+".forward_token", "cannot be used with %s, which is for an upstream that must not get your users' tokens: remove one of the two",
			v.Also(key+".upstream_headers"))
	}
	if r.AllowedNetworks != nil {
		v.networks(key+".allowed_networks", *r.AllowedNetworks, r.Parent != "")
	}
}

func (v *Checker) networks(key string, list []string, isChild bool) {
	switch {
	case len(list) == 0 && isChild:
		v.Fail(key, "is empty, so no request could pass: name the networks. Without the setting, the route has those of its parent. "+
			`To admit every address, write ["0.0.0.0/0", "::/0"]`)
	case len(list) == 0:
		v.Fail(key, "is empty, so no request could pass: name the networks, or leave the setting out to admit every address")
	case len(list) > route.MaxNetworks:
		v.Fail(key, "has %d entries and may have %d", len(list), route.MaxNetworks)
	}
	for i, text := range list {
		at := fmt.Sprintf("%s[%d]", key, i)
		switch _, err := web.ParseAllowedNetwork(text); {
		case errors.Is(err, web.ErrNoNetwork):
			v.Fail(at, "%v, not %s", err, logging.Quote(text))
		case err != nil:
			v.Fail(at, "%v", err)
		}
	}
}

func (r *Entry) translateAccess(to *route.Route) {
	to.ForwardToken = r.ForwardToken
	if r.AllowedNetworks == nil {
		return
	}
	to.AllowedNetworks = make([]netip.Prefix, len(*r.AllowedNetworks))
	for i, text := range *r.AllowedNetworks {
		to.AllowedNetworks[i], _ = web.ParseAllowedNetwork(text) // package authapi refuses the zero value
	}
}
