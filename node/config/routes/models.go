package routes

import (
	"fmt"
	"slices"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/node/secret"
)

// This file has the settings that put a route in front of a hosted model or an existing API.

type setting struct{ name, value string }

func (r *Entry) modelSettings() []setting {
	return []setting{{"upstream_headers", r.UpstreamHeaders}, {"errors", r.Errors}, {"tag_header", r.TagHeader}, {"tag_field", r.TagField}}
}

func (v *Checker) modelSettings(key string, r *Entry) {
	if !r.gateway() {
		for _, s := range r.modelSettings() {
			if s.value != "" {
				v.Fail(key+"."+s.name, "means nothing without upstream")
			}
		}
		return
	}
	if r.Errors != "" {
		v.OneOf(key+".errors", r.Errors, route.ErrorsOpenAI)
	}
	if _, err := price.NewTagger(r.TagHeader, ""); err != nil {
		v.Fail(key+".tag_header", "%v", err)
	}
	if _, err := price.NewTagger("", r.TagField); err != nil {
		v.Fail(key+".tag_field", "%v", err)
	}
	if r.UpstreamHeaders != "" && !slices.ContainsFunc(v.Own, r.sendsHeadersLike) {
		v.Fail(key+".upstream_headers", "does not change live: each node's configuration needs a route with this file, by its absolute path, "+
			"and with the same upstreams, upstream_ca_file and preserve_host")
	} else if _, err := r.readUpstreamHeaders(); err != nil {
		v.Fail(key+".upstream_headers", "%v", err)
	}
}

// sendsHeadersLike reports whether r has the file of own, and sends it only where own does. The Host header counts, because it
// selects the site at a shared address.
func (r *Entry) sendsHeadersLike(own Entry) bool {
	other := func(address string) bool {
		return address != "" && address != own.Upstream && !slices.Contains(own.Upstreams, address)
	}
	return r.UpstreamHeaders == own.UpstreamHeaders && r.UpstreamCAFile == own.UpstreamCAFile &&
		r.PreserveHost == own.PreserveHost && (!r.PreserveHost || r.Host == own.Host) &&
		!other(r.Upstream) && !slices.ContainsFunc(r.Upstreams, other)
}

// readUpstreamHeaders returns nil if the route has no file. The error quotes no value.
func (r *Entry) readUpstreamHeaders() (map[string]string, error) {
	if r.UpstreamHeaders == "" {
		return nil, nil
	}
	headers, err := secret.ReadHeaders(r.UpstreamHeaders)
	switch {
	case err != nil:
		return nil, err
	case len(headers) == 0:
		return nil, fmt.Errorf(`%s has no header, such as "Authorization: Bearer …"`, r.UpstreamHeaders)
	}
	return headers, route.CheckUpstreamHeaders(headers)
}
