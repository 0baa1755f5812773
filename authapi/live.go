package authapi

import (
	"errors"
	"fmt"

	"sluice/limiter"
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
	last := s.live.Load()
	next, redirects, err := buildLive(cfg, last)
	if err != nil {
		return fmt.Errorf("configure api: %w", err)
	}
	s.redirects.Store(&redirects)
	if !s.draining.Load() { // else Shutdown has been here, or comes
		s.shadows.start(next.shadows)
	}
	s.requests.configured(next.matcher)
	s.live.Store(next)
	last.matcher.closeBut(next.matcher)
	return nil
}

// Check builds all that SetLive would build of c and drops it. The error names what is impossible.
func (c LiveConfig) Check() error {
	lv, _, err := buildLive(c, nil)
	if err != nil {
		return err
	}
	lv.matcher.close()
	return nil
}

// buildLive builds what cfg says, with the counters and connections of last, which is nil for none.
func buildLive(cfg LiveConfig, last *live) (*live, map[string]struct{}, error) {
	if err := cfg.fill(); err != nil {
		return nil, nil, err
	}
	redirects, err := newRedirects(cfg.RedirectURIs)
	if err != nil {
		return nil, nil, err
	}
	lv, err := newLive(cfg, last)
	return lv, redirects, err
}

// moved says, after a Take, whether it may have been by limits that are no longer in force. The node tells the limiter of a horizon only
// after SetLive with all settings from before it in the log. So where Take opened a window by such a horizon, in which the old limits are
// in force nowhere any more, it is seen here.
func (c *call) moved() bool { return c.srv.live.Load() != c.live }

// fill gives what is empty its default and checks the rules.
func (c *LiveConfig) fill() error {
	var problems []error
	limits := DefaultLimits()
	for _, r := range []struct {
		name      string
		rule, def *limiter.Rule
	}{
		{policyAnonymous, &c.Limit.Anonymous, &limits.Anonymous},
		{policyAPIKey, &c.Limit.APIKey, &limits.APIKey},
		{policyUser, &c.Limit.User, &limits.User},
		{policyDocuments, &c.Limit.Documents, &limits.Documents},
		{policySignIn, &c.Limit.SignIn, &limits.SignIn},
	} {
		setDefault(r.rule, *r.def)
		if err := checkRule(*r.rule); err != nil {
			problems = append(problems, fmt.Errorf("limit %s: %w", r.name, err))
		}
	}
	for name, rule := range c.Limit.Plans {
		if err := checkRule(rule); err != nil {
			problems = append(problems, fmt.Errorf("plan %s: %w", name, err))
		}
	}
	if len(c.ScopeResources) == 0 {
		c.ScopeResources = DefaultScopeResources()
	}
	return errors.Join(problems...)
}
