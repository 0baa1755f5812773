package authapi

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/account/oauth"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web/identity"
)

// LiveConfig is the part of a Config that may change while the Server runs: see Server.SetLive.
type LiveConfig struct {
	Limit          policy.LimitConfig // except DebugHeader, which cannot change
	Routes         []route.Route
	Barriers       []route.Barrier // as in Config
	ScopeResources []string
	RedirectURIs   []string // as in OAuthConfig
	Issuers        []issuer.Settings
	IssuerHistory  issuer.History // as in Config
	// RegistrationClosed is as in apiconfig.Auth. If it is nil, registration stays as it is.
	RegistrationClosed *bool
	// SelfServiceScopes is as in Config.
	SelfServiceScopes *[]string
}

// Live returns the part of c that may change.
func (c Config) Live() LiveConfig {
	return LiveConfig{
		Limit: c.Limit, Routes: c.Routes, Barriers: c.Barriers, ScopeResources: c.ScopeResources, RedirectURIs: c.OAuth.RedirectURIs, Issuers: c.Issuers,
		RegistrationClosed: &c.Auth.RegistrationClosed, SelfServiceScopes: c.SelfServiceScopes, IssuerHistory: c.IssuerHistory,
	}
}

// SetLive replaces the limits, plans, policies, routes, scopes and redirect URIs with those of cfg. Only the layers'
// limits and an empty list of scope resources get defaults. Admitted requests finish with the previous settings; other requests
// start again. If cfg is invalid, the error says why and nothing changes.
//
// A bucket keeps what was spent from it if its policy keeps its name, window, algorithm and dimensions. The limit may change.
func (s *Server) SetLive(cfg LiveConfig) error {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	next, redirects, err := buildLive(cfg, s.Edge.Live())
	if err != nil {
		return fmt.Errorf("configure api: %w", err)
	}
	next.CompareSites(s.cfg.NoPreflights)
	if cfg.RegistrationClosed != nil {
		s.Accounts.SetRegistrationClosed(*cfg.RegistrationClosed)
	}
	s.providers.SetRedirects(redirects)
	s.Credentials.Issuers().Configure(policy.KeepingClaims(cfg.Routes, cfg.Issuers), cfg.IssuerHistory...)
	s.use(next)
	return nil
}

// use puts next into force.
func (s *Server) use(next *policy.Settings) {
	if !s.shutDown.Load() { // otherwise nothing would close them
		s.Shadows.Start(next)
	}
	proxies, retire := s.Gateway.Configure(next)
	s.Edge.Use(next, proxies)
	retire()
}

// Check returns the error that SetLive would return for c. It changes nothing.
func (c LiveConfig) Check() error {
	_, _, err := buildLive(c, nil)
	return err
}

// buildLive compiles cfg. The counters of last continue; last may be nil.
func buildLive(cfg LiveConfig, last *policy.Settings) (*policy.Settings, oauth.Redirects, error) {
	if err := cfg.fill(); err != nil {
		return nil, nil, err
	}
	if err := checkIssuers(cfg.Issuers, cfg.Routes); err != nil {
		return nil, nil, err
	}
	redirects, err := oauth.NewRedirects(cfg.RedirectURIs)
	if err != nil {
		return nil, nil, err
	}
	if err := checkClaimLimits(cfg.Limit.Policies, cfg.Issuers); err != nil {
		return nil, nil, err
	}
	set, err := policy.Compile(cfg.Limit, cfg.Routes, cfg.ScopeResources, last)
	if err != nil {
		return nil, nil, err
	}
	set.UseBarriers(cfg.Barriers)
	set.UseIssuers(cfg.Issuers)
	set.UseSelfService(cfg.SelfServiceScopes)
	return set, redirects, nil
}

// fill sets the defaults of empty fields and checks the limits.
func (c *LiveConfig) fill() error {
	if len(c.ScopeResources) == 0 {
		c.ScopeResources = policy.DefaultResources()
	}
	return policy.FillLimits(&c.Limit)
}

// SetOAuth replaces the providers and the redirect URIs while the server runs. Unfinished sign-ins continue with the new
// settings. If cfg is invalid, the error says why and nothing changes.
func (s *Server) SetOAuth(cfg oauth.Settings) error {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	if err := s.providers.Configure(cfg); err != nil {
		return err
	}
	if s.shutDown.Load() {
		s.providers.Close() // Shutdown may have run already
	}
	return nil
}

// checkClaimLimits refuses a policy that counts by a reserved header which no issuer fills.
func checkClaimLimits(policies []policy.Policy, issuers []issuer.Settings) error {
	var filled []string
	for i := range issuers {
		filled = slices.AppendSeq(filled, maps.Keys(issuers[i].Headers))
	}
	for i := range policies {
		for _, d := range policies[i].By {
			if err := route.Choice(d).CheckReserved(filled); err != nil {
				return fmt.Errorf("policy %s: by: %w", policies[i].Name, err)
			}
		}
	}
	return nil
}

// checkIssuers returns all mistakes in the settings of other issuers, and in what rules require of them.
func checkIssuers(list []issuer.Settings, routes []route.Route) (err error) {
	policy.CheckRequire(routes, list, func(i, rule int, wrong error) {
		wrong = fmt.Errorf("rules[%d].require: %w", rule, wrong)
		err = errors.Join(err, &route.RouteError{Index: i, Name: cmp.Or(routes[i].Name, fmt.Sprint(i+1)), Err: wrong})
	})
	if len(list) == 0 {
		return cmp.Or(err, checkOwnScopes(routes))
	}
	for _, m := range issuer.Check(list) {
		err = errors.Join(err, m)
	}
	for i := range list {
		for name := range list[i].Headers {
			if problem := identity.NameProblem(name); problem != "" {
				err = errors.Join(err, fmt.Errorf("issuer %d: header %q: %s", i, name, problem))
			}
		}
	}
	return err
}

// checkOwnScopes refuses rules with scopes in a form that only other issuers use.
func checkOwnScopes(routes []route.Route) error {
	for i, r := range routes {
		for _, rule := range r.Rules {
			for _, scope := range rule.Scopes {
				if scope != "*" && strings.IndexByte(scope, ':') <= 0 {
					return &route.RouteError{Index: i, Name: cmp.Or(r.Name, fmt.Sprint(i+1)), Err: fmt.Errorf("scope %q is not <resource>:<action>", scope)}
				}
			}
		}
	}
	return nil
}
