package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/password"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/tomlfile"
	"sluice/node/config/issuers"
	"sluice/raftfsm/state"
)

// AuthConfig configures tokens, sessions and passwords.
type AuthConfig struct {
	TokenTTL          tomlfile.Duration `toml:"token_ttl"`
	RefreshTTL        tomlfile.Duration `toml:"refresh_ttl"`
	RefreshReuseGrace tomlfile.Duration `toml:"refresh_reuse_grace"`
	MaxSessionAge     tomlfile.Duration `toml:"max_session_age"`
	MaxStaleness      tomlfile.Duration `toml:"max_staleness"`
	OnStale           string            `toml:"on_stale"` // "refuse" (default) or "serve"
	SigningAlgorithm  string            `toml:"signing_algorithm"`
	SigningRotation   tomlfile.Duration `toml:"signing_rotation"`
	MaxSessions       int               `toml:"max_sessions"`
	MaxAccountBytes   int64             `toml:"max_account_bytes"` // 0: the default
	Registration      string            `toml:"registration"`      // "closed" (default) or "open"
	Invitations       *bool             `toml:"invitations"`       // nil: in all organizations but sellers
	CookieSessions    bool              `toml:"cookie_sessions"`
	AuditRetention    tomlfile.Duration `toml:"audit_retention"`
	KeyPrefix         string            `toml:"key_prefix"`
	OnLeakedKey       string            `toml:"on_leaked_key"`      // "revoke" or "warn"
	ForwardedMetadata []string          `toml:"forwarded_metadata"` // names in the metadata of keys
	// ImportedKeyPrefixes are the prefixes of API keys that were imported by hash from other programs.
	ImportedKeyPrefixes  []string     `toml:"imported_key_prefixes"`
	Introspectors        []string     `toml:"introspectors"`    // ids of organizations
	CredentialCache      bool         `toml:"credential_cache"` // false for measurements
	CredentialCacheBytes int64        `toml:"credential_cache_bytes"`
	Argon2               Argon2Config `toml:"argon2"`
	// Passwords is false if users sign in only through providers.
	Passwords           bool `toml:"passwords"`
	RequireSecondFactor bool `toml:"require_second_factor"`
	// RequireVerifiedEmail has a default that depends on [mail]. Load applies it.
	RequireVerifiedEmail bool `toml:"require_verified_email"`
	// Issuers are the other issuers whose tokens are accepted.
	Issuers []issuers.Entry `toml:"issuers"`
}

// Argon2Config holds the parameters of new password hashes and the size of the hashing queue.
type Argon2Config struct {
	MemoryKiB   int `toml:"memory_kib"`
	Iterations  int `toml:"iterations"`
	Parallelism int `toml:"parallelism"`
	Workers     int `toml:"workers"`
	Queue       int `toml:"queue"`
}

func defaultAuth() AuthConfig {
	return AuthConfig{
		TokenTTL:             tomlfile.Duration(apiconfig.DefaultTokenTTL),
		RefreshTTL:           tomlfile.Duration(apiconfig.DefaultRefreshTTL),
		RefreshReuseGrace:    tomlfile.Duration(apiconfig.DefaultRefreshReuseGrace),
		MaxSessionAge:        30 * day,
		MaxStaleness:         tomlfile.Duration(5 * time.Second),
		OnStale:              "refuse",
		SigningAlgorithm:     apiconfig.DefaultSigningAlgorithm,
		SigningRotation:      tomlfile.Duration(apiconfig.DefaultSigningRotation),
		MaxSessions:          apiconfig.DefaultMaxSessions,
		MaxAccountBytes:      state.DefaultMaxTenantBytes,
		Registration:         "closed",
		Passwords:            true,
		AuditRetention:       tomlfile.Duration(apiconfig.DefaultAuditRetention),
		KeyPrefix:            credential.DefaultKeyPrefix,
		OnLeakedKey:          "revoke",
		ForwardedMetadata:    []string{},
		ImportedKeyPrefixes:  []string{},
		Introspectors:        []string{},
		Issuers:              []issuers.Entry{},
		CredentialCache:      true,
		CredentialCacheBytes: apiconfig.DefaultCredentialCacheBytes,
		Argon2:               Argon2Config{MemoryKiB: password.MinMemoryKiB, Iterations: password.MinIterations, Parallelism: password.MinParallelism},
	}
}

var keyPrefix = regexp.MustCompile(`^[A-Za-z0-9._-]{3,32}$`)

func (v *validator) auth() {
	a := v.c.Auth
	v.between("auth.token_ttl", a.TokenTTL, tomlfile.Duration(time.Second), tomlfile.Duration(credential.MaxTokenTTL))
	v.between("auth.refresh_ttl", a.RefreshTTL, tomlfile.Duration(time.Second), 3650*day)
	if a.RefreshTTL <= a.TokenTTL {
		v.fail("auth.refresh_ttl", "%s is not longer than %s, which is %s: a refresh token would expire before the token that it renews",
			a.RefreshTTL, v.also("auth.token_ttl"), a.TokenTTL)
	}
	if a.RefreshReuseGrace < 0 || a.RefreshReuseGrace >= a.RefreshTTL {
		v.fail("auth.refresh_reuse_grace", "%s is negative or not shorter than %s, which is %s", a.RefreshReuseGrace, v.also("auth.refresh_ttl"), a.RefreshTTL)
	}
	if a.MaxSessionAge != 0 {
		v.between("auth.max_session_age", a.MaxSessionAge, tomlfile.Duration(time.Second), 3650*day)
	}
	v.between("auth.max_staleness", a.MaxStaleness, tomlfile.Duration(500*time.Millisecond), tomlfile.Duration(time.Hour))
	v.organizations("auth.introspectors", a.Introspectors)
	if problem := credential.KeyPrefixProblem(a.KeyPrefix); problem != "" && a.KeyPrefix != "" {
		v.fail("auth.key_prefix", "%s, not %s", problem, logging.Quote(a.KeyPrefix))
	}
	v.words("auth.forwarded_metadata", a.ForwardedMetadata, a.ForwardedMetadata) // any name, but only once
	v.oneOf("auth.on_leaked_key", a.OnLeakedKey, "revoke", "warn")
	for i, prefix := range a.ImportedKeyPrefixes {
		key := fmt.Sprintf("auth.imported_key_prefixes[%d]", i)
		switch {
		case !keyPrefix.MatchString(prefix):
			v.fail(key, "want 3 to 32 letters, digits, dots, dashes and underscores, not %s", logging.Quote(prefix))
		case strings.HasPrefix(prefix, "eyJ") || strings.HasPrefix(prefix, "rt_"):
			v.fail(key, "%s is how the tokens of Sluice begin; keys with this prefix work without an entry", logging.Quote(prefix))
		}
	}
	v.oneOf("auth.on_stale", a.OnStale, "refuse", "serve")
	v.oneOf("auth.signing_algorithm", a.SigningAlgorithm, "HS256", "EdDSA", "ES256")
	if a.SigningRotation != 0 && a.SigningRotation < a.TokenTTL {
		v.fail("auth.signing_rotation", "%s is shorter than %s, which is %s; \"0s\" turns the rotation off", a.SigningRotation, v.also("auth.token_ttl"), a.TokenTTL)
	}
	v.count("auth.credential_cache_bytes", a.CredentialCacheBytes, 4<<20, 1<<40)
	v.count("auth.max_sessions", int64(a.MaxSessions), 1, 1000)
	v.count("auth.max_account_bytes", cmp.Or(a.MaxAccountBytes, state.DefaultMaxTenantBytes), 1<<20, 1<<40)
	v.registration()
	if !a.Passwords && len(v.c.OAuth.Enabled()) == 0 && !v.kept {
		v.fail("auth.passwords", "false needs a sign-in provider: configure one in [oauth], or no user can sign in")
	}
	v.between("auth.audit_retention", a.AuditRetention, tomlfile.Duration(time.Hour), 36500*day)
	v.count("auth.argon2.memory_kib", int64(a.Argon2.MemoryKiB), password.MinMemoryKiB, 4<<20)
	v.count("auth.argon2.iterations", int64(a.Argon2.Iterations), password.MinIterations, 100)
	v.count("auth.argon2.parallelism", int64(a.Argon2.Parallelism), password.MinParallelism, 64)
	v.count("auth.argon2.workers", int64(a.Argon2.Workers), 0, 1024)
	v.count("auth.argon2.queue", int64(a.Argon2.Queue), 0, 1<<20)
}

// verificationFindings warns if users who register cannot open their accounts themselves.
func (c *Config) verificationFindings() []Finding {
	if !c.Auth.RequireVerifiedEmail || c.Mail.URL != "" {
		return nil
	}
	return []Finding{finding.New("auth.require_verified_email", "auth.require_verified_email is true and [mail] is not set",
		"whoever registers is locked until you run `sluice user set-email NAME ADDRESS --verified`")}
}

// impliedVerificationFindings names what [mail] does besides sending mail.
func (c *Config) impliedVerificationFindings() []Finding {
	if c.Mail.URL == "" || !c.Auth.RequireVerifiedEmail || c.explicit("auth.require_verified_email") || c.Auth.Registration == "closed" {
		return nil
	}
	return []Finding{finding.New("auth.require_verified_email", "[mail] is set, so whoever registers is locked until the address is verified",
		"write auth.require_verified_email = true if you want that, or false to use mail only for resets and invitations")}
}

// stalenessFindings warns if an election takes longer than a node may go without a leader.
func (c *Config) stalenessFindings() []Finding {
	failover := c.Raft.HeartbeatTimeout + c.Raft.ElectionTimeout
	if c.Auth.MaxStaleness > failover || c.Auth.OnStale != "refuse" {
		return nil
	}
	return []Finding{finding.New("auth.max_staleness", fmt.Sprintf("auth.max_staleness is %s and a failover may take longer than %s: "+
		"nodes will refuse credentials for a moment whenever the leader is lost", c.Auth.MaxStaleness, failover), "")}
}

// IndexBytes returns the share of credential_cache_bytes that the state's index of API keys may take.
func (c AuthConfig) IndexBytes() int64 {
	_, _, index := (&apiconfig.Auth{CredentialCacheBytes: c.CredentialCacheBytes}).CacheShares()
	return index
}

// api translates the section, except for its issuers, which can change live.
func (c AuthConfig) api() apiconfig.Auth {
	return apiconfig.Auth{
		TokenTTL:             c.TokenTTL.D(),
		RefreshTTL:           c.RefreshTTL.D(),
		RefreshReuseGrace:    c.RefreshReuseGrace.D(),
		MaxSessionAge:        c.MaxSessionAge.D(),
		ServeStale:           c.OnStale == "serve",
		SigningAlgorithm:     c.SigningAlgorithm,
		SigningRotation:      c.SigningRotation.D(),
		MaxSessions:          c.MaxSessions,
		MaxAccountBytes:      c.MaxAccountBytes,
		Invitations:          c.Invitations,
		NoPasswords:          !c.Passwords,
		RequireSecondFactor:  c.RequireSecondFactor,
		RequireVerifiedEmail: c.RequireVerifiedEmail,
		CookieSessions:       c.CookieSessions,
		AuditRetention:       c.AuditRetention.D(),
		KeyPrefix:            c.KeyPrefix,
		KeepLeakedKeys:       c.OnLeakedKey == "warn",
		ForwardedMetadata:    slices.Clone(c.ForwardedMetadata),
		ImportedKeyPrefixes:  slices.Clone(c.ImportedKeyPrefixes),
		Introspectors:        slices.Clone(c.Introspectors),
		NoCredentialCache:    !c.CredentialCache,
		CredentialCacheBytes: c.CredentialCacheBytes,
		Argon2: password.Argon2Config{
			MemoryKiB:   uint32(c.Argon2.MemoryKiB),
			Iterations:  uint32(c.Argon2.Iterations),
			Parallelism: uint8(c.Argon2.Parallelism),
			Workers:     c.Argon2.Workers,
			Queue:       c.Argon2.Queue,
		},
	}
}
