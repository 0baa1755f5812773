package routes

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/node/base/finding"
	"sluice/node/secret"
)

// This file has the settings that put a route in front of a hosted model or an existing API.

type setting struct{ name, value string }

func (r *Entry) modelSettings() []setting {
	return []setting{{"upstream_headers", r.UpstreamHeaders}, {"errors", r.Errors}, {"tag_header", r.TagHeader}, {"tag_field", r.TagField}}
}

// asksByPath reports whether the route has the default of include_usage, which no written value means.
func (r *Entry) asksByPath() bool { return r.gateway() && !r.IncludeUsage && !r.wroteNoUsage }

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
	} else if _, err := r.readUpstreamHeaders(); err != nil && !v.WithoutFiles {
		v.Fail(key+".upstream_headers", "%v", err)
	}
}

// modelFindings says what a customer can get from a model's server without paying for it.
func (r *Entry) modelFindings(key string) (found []finding.Finding) {
	inputLast := r.IncludeUsage || strings.HasSuffix(r.Path, "/chat/completions") || strings.HasSuffix(r.Path, "/v1/responses")
	if inputLast && r.CancelOnDisconnect {
		found = append(found, finding.New(key+".cancel_on_disconnect", fmt.Sprintf("%s (%s) has cancel_on_disconnect, and a stream in OpenAI's formats states its "+
			"input last, so a customer who leaves early pays nothing for the input", key, r.Path), "remove cancel_on_disconnect"))
	}
	sharesAccount := r.UpstreamHeaders != "" && (hostedModel(r.Upstream) || slices.ContainsFunc(r.Upstreams, hostedModel))
	if sharesAccount && !r.onlyRunsOrListsModels() {
		found = append(found, finding.New(key,
			fmt.Sprintf("%s (%s) opens more of your account at the provider than one call, so customers may read each other's stored data "+
				"or start unbilled batches", key, r.Path), "give each path that you sell a route with exact = true, and allow only POST"))
	}
	return found
}

// modelProviders are the domains of providers at which one key opens the stored data of the whole account.
var modelProviders = []string{".api.openai.com", ".openai.azure.com", ".api.anthropic.com", ".generativelanguage.googleapis.com"}

func hostedModel(upstream string) bool {
	u, err := url.Parse(upstream)
	return err == nil && slices.ContainsFunc(modelProviders, func(domain string) bool {
		return strings.HasSuffix("."+strings.ToLower(u.Hostname()), domain)
	})
}

func (r *Entry) onlyRunsOrListsModels() bool {
	if strings.Contains(r.Path+"/", "/models/") && !slices.ContainsFunc(r.Rules, Rule.Writes) {
		return true
	}
	other := func(method string) bool { return method != "POST" && method != "OPTIONS" }
	return r.Exact && !slices.ContainsFunc(r.Rules, func(rule Rule) bool { return slices.ContainsFunc(rule.Methods, other) })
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
