package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/node/netname"
	"sluice/node/routes"
)

// APILive translates the settings that can change live for package authapi.
func (c *Config) APILive() (authapi.LiveConfig, error) {
	limit, err := c.apiLimits()
	if err != nil {
		return authapi.LiveConfig{}, err
	}
	list, err := routes.Load(c.Routes)
	if err != nil {
		return authapi.LiveConfig{}, err
	}
	issuers, err := c.apiIssuers()
	if err != nil {
		return authapi.LiveConfig{}, err
	}
	resources := slices.Clone(c.Scopes.Resources)
	if len(resources) == 0 { // package authapi would use its default
		resources = policy.WithBuiltInResources(nil)
	}
	return authapi.LiveConfig{
		Limit: limit, Routes: list, ScopeResources: resources, RedirectURIs: slices.Clone(c.OAuth.RedirectURIs),
		Issuers: issuers,
	}, nil
}

// OfferedResources returns the resources to suggest for a new key, the application's first.
func (c *Config) OfferedResources() []string {
	return policy.OfferedResources(c.Scopes.Resources, routes.API(c.Routes))
}

// apiLimits maps the policies.
func (c *Config) apiLimits() (authapi.LimitConfig, error) {
	limit := authapi.LimitConfig{Plans: make(map[string]limiter.Rule, len(c.Plans)), DebugHeader: c.Limits.DebugHeader}
	limit.KeyCeiling = authapi.KeyCeiling(c.Limits.KeyCeiling)
	var err error
	for _, r := range []struct {
		key  string
		from RuleConfig
		to   *limiter.Rule
	}{
		{"limits.anonymous", c.Limits.Anonymous, &limit.Anonymous},
		{"limits.api_key", c.Limits.APIKey, &limit.APIKey},
		{"limits.user", c.Limits.User, &limit.User},
		{"limits.documents", c.Limits.Documents, &limit.Documents},
		{"limits.sign_in", c.Limits.SignIn, &limit.SignIn},
	} {
		if *r.to, err = r.from.rule(); err != nil {
			return limit, fmt.Errorf("%s: %w", r.key, err)
		}
	}
	for name, plan := range c.Plans {
		if limit.Plans[name], err = plan.rule(); err != nil {
			return limit, fmt.Errorf("plans.%s: %w", name, err)
		}
	}
	for i, p := range c.Limits.Policies {
		policy := authapi.Policy{
			Name: p.Name, Layers: slices.Clone(p.Layers), Routes: slices.Clone(p.Routes), Plans: slices.Clone(p.Plans), Shadow: p.Shadow,
			Environments: append([]string(nil), p.Environments...),
			Charge:       p.Charge, Cost: authapi.CostSource{Header: p.CostHeader, Fields: slices.Clone(p.CostFields), Default: p.CostDefault},
		}
		for _, by := range p.By {
			policy.By = append(policy.By, authapi.Dimension(by))
		}
		if policy.Rule, err = p.rule(); err != nil {
			return limit, fmt.Errorf("limits.policies[%d]: %w", i, err)
		}
		limit.Policies = append(limit.Policies, policy)
	}
	for _, d := range c.Limits.Descriptors {
		rule := authapi.DescriptorRule{Domain: d.Domain, Policy: d.Policy, Unlimited: d.Unlimited}
		for _, e := range d.Entries {
			rule.Entries = append(rule.Entries, authapi.DescriptorEntry(e))
		}
		limit.Descriptors = append(limit.Descriptors, rule)
	}
	return limit, nil
}

// rule maps a limit.
func (r RuleConfig) rule() (limiter.Rule, error) {
	rule := limiter.Rule{Limit: r.Limit, Window: int64(time.Duration(r.Window) / time.Second), Burst: r.Burst}
	if r.Window.IsPeriod() {
		w, err := r.calendar()
		if err != nil {
			return rule, err
		}
		rule.Window = int64(w)
	}
	switch r.Algorithm {
	case "fixed_window":
		rule.Algorithm = limiter.FixedWindow
	case "sliding_window":
		rule.Algorithm = limiter.SlidingWindow
	case "token_bucket":
		rule.Algorithm = limiter.TokenBucket
	default:
		return rule, fmt.Errorf("algorithm %q is none of fixed_window, sliding_window, token_bucket", r.Algorithm)
	}
	return rule, nil
}

// API translates a valid configuration for package authapi. in is the same configuration with the live settings applied. The
// caller adds the parts of the running node.
func (c *Config) API(in *Config) (authapi.Config, error) {
	proxies, err := netname.Prefixes(c.TrustedProxies)
	if err != nil {
		return authapi.Config{}, err
	}
	nat64, err := netname.Prefixes(c.NAT64Prefixes)
	if err != nil {
		return authapi.Config{}, err
	}
	live, err := in.APILive()
	if err != nil {
		return authapi.Config{}, err
	}
	oauth, err := c.APIOAuth()
	if err != nil {
		return authapi.Config{}, err
	}
	oauth.RedirectURIs = live.RedirectURIs
	return authapi.Config{
		PublicURL:      strings.TrimRight(c.PublicURL, "/"),
		TrustedProxies: proxies,
		NAT64:          nat64,
		Forwarded:      c.ForwardedHeader == "forwarded",
		ProxyProtocol:  c.HTTP.ProxyProtocol,
		Identity:       c.IdentityHeaders.names(),
		CORS:           authapi.CORSConfig{Origins: slices.Clone(c.CORS.Origins), MaxAge: time.Duration(c.CORS.MaxAge)},
		Auth: authapi.AuthConfig{
			TokenTTL:            time.Duration(c.Auth.TokenTTL),
			RefreshTTL:          time.Duration(c.Auth.RefreshTTL),
			RefreshReuseGrace:   time.Duration(c.Auth.RefreshReuseGrace),
			ServeStale:          c.Auth.OnStale == "serve",
			SigningAlgorithm:    c.Auth.SigningAlgorithm,
			SigningRotation:     time.Duration(c.Auth.SigningRotation),
			MaxSessions:         c.Auth.MaxSessions,
			RegistrationClosed:  c.Auth.Registration == "closed",
			Invitations:         c.Auth.Invitations,
			CookieSessions:      c.Auth.CookieSessions,
			AuditRetention:      time.Duration(c.Auth.AuditRetention),
			KeyPrefix:           c.Auth.KeyPrefix,
			KeepLeakedKeys:      c.Auth.OnLeakedKey == "warn",
			ForwardedMetadata:   slices.Clone(c.Auth.ForwardedMetadata),
			ImportedKeyPrefixes: slices.Clone(c.Auth.ImportedKeyPrefixes),
			Introspectors:       slices.Clone(c.Auth.Introspectors),
			NoCredentialCache:   !c.Auth.CredentialCache,
			Argon2: authapi.Argon2Config{
				MemoryKiB:   uint32(c.Auth.Argon2.MemoryKiB),
				Iterations:  uint32(c.Auth.Argon2.Iterations),
				Parallelism: uint8(c.Auth.Argon2.Parallelism),
				Workers:     c.Auth.Argon2.Workers,
				Queue:       c.Auth.Argon2.Queue,
			},
		},
		OAuth:              oauth,
		Limit:              live.Limit,
		Routes:             live.Routes,
		Issuers:            live.Issuers,
		RoutesDefaultAllow: c.RoutesDefault == "allow",
		Console:            authapi.ConsoleConfig{Off: !c.Console.Public, Host: c.Console.Host},
		APIHosts:           slices.Clone(c.APIHosts),
		ScopeResources:     live.ScopeResources,

		ReadTimeout: time.Duration(c.HTTP.ReadTimeout), WriteTimeout: time.Duration(c.HTTP.WriteTimeout),
		IdleTimeout: time.Duration(c.HTTP.IdleTimeout),
		MaxConns:    c.HTTP.MaxConns, MaxConnsPerIP: c.HTTP.MaxConnsPerIP, MaxHeader: c.HTTP.MaxHeader,
	}, nil
}

// Rules returns the enforced limits of a valid configuration by their keys.
func (c *Config) Rules() map[string]limiter.Rule {
	rules := map[string]limiter.Rule{}
	for _, p := range c.policies() {
		if rule, err := p.rule.rule(); err == nil && !p.shadow {
			rules[p.title] = rule
		}
	}
	return rules
}
