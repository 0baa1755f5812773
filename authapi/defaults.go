package authapi

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// Defaults of Config's fields.
const (
	DefaultReadTimeout  = 5 * time.Second
	DefaultWriteTimeout = 10 * time.Second
	// DefaultIdleTimeout is longer than the 60 s of many load balancers: the side that sends requests has to close first.
	DefaultIdleTimeout = 75 * time.Second
	DefaultMaxHeader   = 16 << 10
	// DefaultMaxConns bounds the memory of connections: each takes some 20 KiB while it is open.
	DefaultMaxConns      = 16384
	DefaultMaxConnsPerIP = 1024

	DefaultTokenTTL          = time.Hour
	DefaultRefreshTTL        = 30 * 24 * time.Hour
	DefaultRefreshReuseGrace = 10 * time.Second
	DefaultMaxSessions       = 20

	// handlerTimeout is longer than a failover, so that a write outlives the loss of the leader.
	handlerTimeout = 8 * time.Second
)

// DefaultScopeResources returns the resources that scopes may name unless the configuration says otherwise.
func DefaultScopeResources() []string {
	return policy.DefaultResources()
}

// withDefaults fills what is zero and checks the rest. RefreshReuseGrace and SigningRotation stay as they are: zero
// turns them off.
func (c Config) withDefaults() (Config, error) {
	var problems []error
	for _, dep := range []struct {
		name string
		set  bool
	}{
		{"State", c.State != nil}, {"Cluster", c.Cluster != nil}, {"Limits", c.Limits != nil}, {"Sealer", c.Sealer != nil},
	} {
		if !dep.set {
			problems = append(problems, fmt.Errorf("%s is missing", dep.name))
		}
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.ClockConfirmed == nil {
		c.ClockConfirmed = func() bool { return true }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	web.SetDefault(&c.ReadTimeout, DefaultReadTimeout)
	web.SetDefault(&c.WriteTimeout, DefaultWriteTimeout)
	web.SetDefault(&c.IdleTimeout, DefaultIdleTimeout)
	web.SetDefault(&c.MaxConns, DefaultMaxConns)
	web.SetDefault(&c.MaxConnsPerIP, DefaultMaxConnsPerIP)
	web.SetDefault(&c.MaxHeader, DefaultMaxHeader)
	web.SetDefault(&c.CORS.MaxAge, DefaultCORSMaxAge)
	web.SetDefault(&c.Auth.TokenTTL, DefaultTokenTTL)
	web.SetDefault(&c.Auth.RefreshTTL, DefaultRefreshTTL)
	web.SetDefault(&c.Auth.MaxSessions, DefaultMaxSessions)
	web.SetDefault(&c.Auth.SigningAlgorithm, credential.AlgES256)
	web.SetDefault(&c.Auth.Argon2.MemoryKiB, 19456)
	web.SetDefault(&c.Auth.Argon2.Iterations, 2)
	web.SetDefault(&c.Auth.Argon2.Parallelism, 1)
	set := c.Live()
	if err := set.fill(); err != nil {
		problems = append(problems, err)
	}
	c.Limit, c.ScopeResources = set.Limit, set.ScopeResources
	return c, errors.Join(problems...)
}
