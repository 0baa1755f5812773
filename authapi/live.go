package authapi

import (
	"fmt"

	"sluice/authapi/oauth"
	"sluice/authapi/policy"
)

// LiveConfig is the part of a Config that may change while the Server runs: see Server.SetLive.
type LiveConfig struct {
	Limit          LimitConfig // but for DebugHeader, which stays as it is
	Routes         []Route
	ScopeResources []string
	RedirectURIs   []string // as in OAuthConfig
}

// Live is the part of c that may change.
func (c Config) Live() LiveConfig {
	return LiveConfig{Limit: c.Limit, Routes: c.Routes, ScopeResources: c.ScopeResources, RedirectURIs: c.OAuth.RedirectURIs}
}

// SetLive replaces limits, plans, policies, routes, the scopes' catalogue and the targets that sign-ins may return to, all that cfg
// has: nothing is added to it but the limits of layers, which have defaults, and an empty catalogue's. Requests that were
// admitted go on by what they began with, others begin anew. The error names what is impossible; nothing was changed then.
//
// A bucket is the same before and after where its policy's name, window, algorithm and, for a configured policy, dimensions are: it
// goes on with what was spent of it.
func (s *Server) SetLive(cfg LiveConfig) error {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	next, redirects, err := buildLive(cfg, s.edge.Live())
	if err != nil {
		return fmt.Errorf("configure api: %w", err)
	}
	s.providers.SetRedirects(redirects)
	s.use(next)
	return nil
}

// use puts next into force.
func (s *Server) use(next *policy.Set) {
	if !s.draining.Load() { // else Shutdown has been here, or comes
		s.shadows.Start(next)
	}
	proxies, retire := s.gateway.Configure(next)
	s.edge.Use(next, proxies)
	retire()
}

// Check builds all that SetLive would build of c and drops it. The error names what is impossible.
func (c LiveConfig) Check() error {
	_, _, err := buildLive(c, nil)
	return err
}

// buildLive builds what cfg says, with the counters of last, which is nil for none.
func buildLive(cfg LiveConfig, last *policy.Set) (*policy.Set, oauth.Redirects, error) {
	if err := cfg.fill(); err != nil {
		return nil, nil, err
	}
	redirects, err := oauth.NewRedirects(cfg.RedirectURIs)
	if err != nil {
		return nil, nil, err
	}
	lv, err := policy.Compile(cfg.Limit, cfg.Routes, cfg.ScopeResources, last)
	return lv, redirects, err
}

// fill gives what is empty its default and checks the rules.
func (c *LiveConfig) fill() error {
	if len(c.ScopeResources) == 0 {
		c.ScopeResources = DefaultScopeResources()
	}
	return policy.FillLimits(&c.Limit)
}

// SetOAuth replaces the providers, and where sign-ins may return to, while the server runs. Sign-ins that are under way go on with the new settings. The
// error names what is missing or impossible; nothing was changed then.
func (s *Server) SetOAuth(cfg OAuthConfig) error {
	s.liveMu.Lock()
	defer s.liveMu.Unlock()
	if err := s.providers.Configure(cfg); err != nil {
		return err
	}
	if s.draining.Load() {
		s.providers.Close() // Shutdown may have been here already
	}
	return nil
}
