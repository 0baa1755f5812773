// Package config reads, checks and shows a node's configuration.
//
// Start with [Config] and [Load]. Load begins with [Default], applies the file and then the environment, and validates the
// result. [Config.API] translates it for package authapi. reference.toml documents every setting.
//
// Validation reports all problems together, each with its line or its environment variable. No message quotes a secret. Validation
// also reads the files that the configuration names and builds the API's limits and routes, so that `sluice config check` finds
// these problems before a restart does. [Check] finds what is valid but risky (checks.go).
//
// # Sections
//
// Each section has one file, such as auth.go. The file contains the section's struct, its defaults, its checks, and its translation
// for the package that uses it. A default that the other package knows too is a constant of that package. The sections of the
// peer network, gossip and consensus need no translation, because those packages declare them (cluster.go). Routes are in
// package routes, and the sections with secrets in package trust.
//
// # Live settings
//
// [Config.WithSettings] applies the cluster's live settings on top of a node's configuration (live.go). Live settings use the
// syntax of the configuration file, so both share one parser, one check and one reference.
//
// The settings replace whole sections, and keys that they omit get their defaults. If they were merged key by key with each
// node's file, they could mean something different on every node.
//
// [Config.WithStored] is more lenient with settings that are already in the log. Otherwise an upgrade that adds a check could make
// a node reject the settings that are in force.
package config

import (
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/config/routes"
	"sluice/node/config/trust"
	"sluice/node/report/accesslog"
	"sluice/node/report/webhook"
	"sluice/node/secret"
)

// Config is one node's configuration file (TOML), the environment's overrides applied. Every field has a line in
// reference.toml.
type Config struct {
	// Edition is 0 or [peer.Edition], and has no effect. The manual of 0.15.0 shows it.
	Edition        int      `toml:"edition"`
	Name           string   `toml:"name"`
	Cluster        string   `toml:"cluster"`
	DataDir        string   `toml:"data_dir"`
	PublicURL      string   `toml:"public_url"`
	TrustedProxies []string `toml:"trusted_proxies"` // addresses or CIDR prefixes
	// NAT64Prefixes are prefixes of IPv6 addresses that hold a client's IPv4 address, besides 64:ff9b::/96.
	NAT64Prefixes []string `toml:"nat64_prefixes"`
	// ForwardedHeader is where trusted proxies name the client: "x-forwarded-for" (default) or "forwarded" (RFC 7239).
	ForwardedHeader string `toml:"forwarded_header"`
	RoutesDefault   string `toml:"routes_default"` // "deny" (default) or "allow"
	// OnFailure is what the node does if it has no leader, or if counts are lost: "refuse" (default) or "serve".
	OnFailure string `toml:"on_failure"`
	// RestoreSharesAfter is how long shares of rates stay lost before the nodes restore them. 0 means never.
	RestoreSharesAfter tomlfile.Duration `toml:"restore_shares_after"`
	// SettingsFile holds live settings, which the leader applies whenever their text changes. "" means no file.
	SettingsFile string `toml:"settings_file"`
	// APIHosts are the only hosts on which Sluice serves its own API. Empty means all hosts.
	APIHosts []string `toml:"api_hosts"`
	// InitialMembers are the peer addresses of the nodes that form the cluster, the same list on each of them. A node with
	// an empty data directory joins the cluster if it exists already, or if the list does not hold the node.
	InitialMembers []string `toml:"initial_members"`
	// InitialCount is how many nodes InitialMembers name; 0: as many as it has entries.
	InitialCount int `toml:"initial_count"`
	// Join lists peer addresses of running nodes. A node with an empty data directory asks them to admit it. If InitialMembers is
	// set too, the node joins only if a cluster already exists or if it is not an initial member.
	Join []string `toml:"join"`
	// LeaveOnStop makes a stopping node hand over its counts and leave the cluster, if membership.min_voters allows that.
	LeaveOnStop bool `toml:"leave_on_stop"`
	// RestrictLocalOperators gives admin.local_role over loopback only to root and to the node's own user. It is not in Admin,
	// because scripts append that section to the file of `sluice init`.
	RestrictLocalOperators bool `toml:"restrict_local_operators"`

	HTTP   HTTPConfig        `toml:"http"`
	CORS   CORSConfig        `toml:"cors"`
	Peer   PeerConfig        `toml:"peer"`
	Gossip GossipConfig      `toml:"gossip"`
	Admin  trust.AdminConfig `toml:"admin"`
	GRPC   trust.GRPCConfig  `toml:"grpc"`

	Gubernator GubernatorConfig `toml:"gubernator"`
	Console    ConsoleConfig    `toml:"console"`
	Mail       MailConfig       `toml:"mail"`

	Secrets    trust.SecretsConfig   `toml:"secrets"`
	Log        LogConfig             `toml:"log"`
	AccessLog  accesslog.Settings    `toml:"access_log"`
	Raft       RaftConfig            `toml:"raft"`
	Tracing    TracingConfig         `toml:"tracing"`
	Storage    StorageConfig         `toml:"storage"`
	Usage      UsageConfig           `toml:"usage"`
	Backup     BackupConfig          `toml:"backup"`
	Limits     LimitsConfig          `toml:"limits"`
	Auth       AuthConfig            `toml:"auth"`
	OAuth      trust.OAuthConfig     `toml:"oauth"`
	Plans      map[string]RuleConfig `toml:"plans"`
	Scopes     ScopesConfig          `toml:"scopes"`
	Routes     []routes.Entry        `toml:"routes"`
	Membership MembershipConfig      `toml:"membership"`
	Webhooks   []webhook.Entry       `toml:"webhooks"`
	// IdentityHeaders names the headers that identify the caller to applications.
	IdentityHeaders IdentityHeadersConfig `toml:"identity_headers"`

	origins        *tomlfile.Origins // nil if the Config was not loaded
	emptyVariables []Finding         // see emptyVariableFindings
	withoutFiles   bool              // the files that settings name may be missing; see WithoutSecrets
	workDir        string            // the node's working directory, if the node is another process
}

// Default returns the configuration of an empty file. It is not complete: a node also needs its two secrets and either
// InitialMembers or Join.
func Default() Config {
	return Config{
		Cluster:         "sluice",
		DataDir:         "/var/lib/sluice",
		TrustedProxies:  []string{},
		NAT64Prefixes:   []string{},
		ForwardedHeader: "x-forwarded-for",
		RoutesDefault:   "deny",
		OnFailure:       "refuse",
		APIHosts:        []string{},
		InitialMembers:  []string{},
		Join:            []string{},

		RestrictLocalOperators: true,

		HTTP:            defaultHTTP,
		CORS:            defaultCORS(),
		Peer:            peer.DefaultSettings(),
		Gossip:          gossip.DefaultSettings(),
		Admin:           trust.DefaultAdmin(),
		GRPC:            trust.DefaultGRPC(),
		Console:         defaultConsole,
		Mail:            defaultMail,
		Log:             defaultLog,
		Raft:            consensus.DefaultRaftSettings(),
		Tracing:         defaultTracing,
		Storage:         consensus.DefaultStorageSettings(),
		Usage:           defaultUsage,
		Backup:          defaultBackup,
		Limits:          defaultLimits(),
		Auth:            defaultAuth(),
		OAuth:           trust.DefaultOAuth(),
		Plans:           map[string]RuleConfig{},
		Scopes:          ScopesConfig{Resources: policy.DefaultResources(), SelfService: []string{}},
		Routes:          []routes.Entry{},
		Membership:      defaultMembership,
		Webhooks:        []webhook.Entry{},
		IdentityHeaders: defaultIdentityHeaders,
	}
}

// general checks the top-level settings, except for the lists of members.
func (v *validator) general() {
	if v.c.Edition != 0 && v.c.Edition != peer.Edition {
		v.fail("edition", "there is no edition %d: remove the setting", v.c.Edition)
	}
	if v.c.Name != "" && !secret.ValidName(v.c.Name) {
		v.fail("name", "want up to 63 letters, digits, dots, dashes and underscores, not %s", logging.Quote(v.c.Name))
	}
	if !secret.ValidName(v.c.Cluster) {
		v.fail("cluster", "want 1 to 63 letters, digits, dots, dashes and underscores, not %s", logging.Quote(v.c.Cluster))
	}
	if v.c.DataDir == "" {
		v.fail("data_dir", "is missing")
	}
	if v.c.PublicURL != "" {
		if problem := netname.URLProblem(v.c.PublicURL, false); problem != "" {
			v.fail("public_url", "%s", problem)
		}
	}
	for i, text := range v.c.TrustedProxies {
		key := fmt.Sprintf("trusted_proxies[%d]", i)
		prefix, err := netname.ParsePrefix(text)
		switch {
		case err != nil:
			v.fail(key, "want an address or a prefix, as in 10.0.0.0/8, not %s", logging.Quote(text))
		case prefix.Bits() == 0:
			v.fail(key, "%s trusts every sender, so that each client could choose its own address: list the load balancers", text)
		}
	}
	for i, text := range v.c.NAT64Prefixes {
		prefix, err := netip.ParsePrefix(text)
		if err != nil || !prefix.Addr().Is6() || prefix.Addr().Is4In6() || !conn.ValidNAT64Bits(prefix.Bits()) {
			v.fail(fmt.Sprintf("nat64_prefixes[%d]", i), "want an IPv6 prefix of 32, 40, 48, 56, 64 or 96 bits, as in 2001:db8:64::/96, not %s", logging.Quote(text))
		}
	}
	v.oneOf("routes_default", v.c.RoutesDefault, "deny", "allow")
	for i, host := range v.c.APIHosts {
		if netname.HTTPHost(host) == "" {
			v.fail(fmt.Sprintf("api_hosts[%d]", i), "want a host name in lower case without a port, or an IP address, not %s%s",
				logging.Quote(host), netname.Spelling(host))
		}
	}
	v.oneOf("forwarded_header", v.c.ForwardedHeader, "x-forwarded-for", "forwarded")
}

// publicURLFindings warns if sign-ins lack public_url, or if it has a path. That is not an error, because a cluster may run behind a
// proxy that removes the path.
func (c *Config) publicURLFindings() []Finding {
	if on := c.OAuth.Enabled(); len(on) > 0 && c.PublicURL == "" {
		return []Finding{finding.New("public_url",
			on[0].Key+" is configured and public_url is not: callback URLs will use http and the host name that each client used", "")}
	}
	u, err := url.Parse(c.PublicURL)
	if err != nil || strings.Trim(u.Path, "/") == "" {
		return nil
	}
	return []Finding{finding.New("public_url",
		fmt.Sprintf("public_url has the path %s, but Sluice serves its endpoints at the root, so callbacks and discovery may fail", logging.Quote(u.Path)),
		"remove the path, unless a proxy strips it from each request")}
}

// leaveFindings warns if a restart would invalidate the certificate for peers.
func (c *Config) leaveFindings() []Finding {
	if !c.LeaveOnStop || c.Peer.TLSCert == "" {
		return nil
	}
	return []Finding{finding.New("leave_on_stop", "leave_on_stop gives this node a new id at a restart, and peer.tls_cert names the present one",
		"remove leave_on_stop, unless you issue a certificate before each start")}
}

// maxInitialMembers is as many voters as consensus carries well.
const maxInitialMembers = 15

func (v *validator) members() {
	initial, join := v.c.InitialMembers, v.c.Join
	count := v.c.InitialCount
	switch {
	case len(initial) == 0 && len(join) == 0:
		v.fail("initial_members", "is missing, and so is join: a node either forms the cluster or joins one")
	}
	if len(initial) > maxInitialMembers {
		v.fail("initial_members", "has %d entries and may have %d: let the others join", len(initial), maxInitialMembers)
	}
	if count != 0 {
		v.count("initial_count", int64(count), 1, maxInitialMembers)
		if len(initial) == 0 {
			v.fail("initial_count", "counts the nodes in initial_members, which is missing")
		}
	}
	for _, list := range []struct {
		key     string
		members []string
	}{{"initial_members", initial}, {"join", join}} {
		for i, member := range list.members {
			key := fmt.Sprintf("%s[%d]", list.key, i)
			if problem := netname.EntryProblem(member); problem != "" {
				v.fail(key, "%s", problem)
			} else if _, srv := netname.SRVName(member); srv && list.key == "initial_members" && count == 0 {
				v.fail("initial_count", "is missing: the number of nodes behind %s is unknown until they all run", logging.Quote(member))
			} else if first := slices.Index(list.members, member); first < i {
				v.fail(key, "%s is in the list twice", member)
			}
		}
	}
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
	mail, err := c.apiMail()
	if err != nil {
		return authapi.Config{}, err
	}
	api := authapi.Config{
		HTTP: apiconfig.HTTP{
			PublicURL:          strings.TrimRight(c.PublicURL, "/"),
			TrustedProxies:     proxies,
			NAT64:              nat64,
			Forwarded:          c.ForwardedHeader == "forwarded",
			RoutesDefaultAllow: c.RoutesDefault == "allow",
			NoPreflights:       !c.CORS.ForwardPreflights,
			APIHosts:           c.servedAPIHosts(),
			Identity:           c.IdentityHeaders.names(),
			CORS:               c.CORS.api(),
		},
		Console: c.Console.api(),
		Mail:    mail,
		Usage:   c.Usage.api(),
		Auth:    c.Auth.api(),
		OAuth:   oauth,

		Limit: live.Limit, Routes: live.Routes, Issuers: live.Issuers, ScopeResources: live.ScopeResources, SelfServiceScopes: live.SelfServiceScopes,
	}
	api.Auth.RegistrationClosed, api.Barriers = *live.RegistrationClosed, live.Barriers
	c.HTTP.applyTo(&api)
	return api, nil
}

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
		resources = policy.FirstResources()
	}
	return authapi.LiveConfig{
		Limit: limit, Routes: list, Barriers: c.leaks().barriers, ScopeResources: resources, RedirectURIs: slices.Clone(c.OAuth.RedirectURIs),
		Issuers: issuers, RegistrationClosed: new(c.Auth.Registration == "closed"), SelfServiceScopes: new(c.Scopes.SelfService),
	}, nil
}
