package authapi

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/account/oauth"
	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/browser"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/explain"
	"sluice/authapi/gateway"
	"sluice/authapi/internal/mail"
	"sluice/authapi/internal/mailing"
	"sluice/authapi/internal/testhook"
	"sluice/authapi/operator"
	"sluice/authapi/organization"
	"sluice/authapi/owner"
	"sluice/authapi/policy"
	"sluice/authapi/prepaid"
	"sluice/authapi/ratelimit"
	"sluice/authapi/usage"
	"sluice/authapi/warning"
	"sluice/raftfsm/state"
)

// handlerTimeout is longer than a failover, so that a write outlives the loss of the leader.
const handlerTimeout = 8 * time.Second

// build makes the components, each after those that it needs, and puts the first settings into force.
func build(cfg Config) (*Server, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	set, err := policy.Compile(cfg.Limit, cfg.Routes, cfg.ScopeResources, nil)
	if err != nil {
		return nil, err
	}
	set.UseBarriers(cfg.Barriers)
	set.UseIssuers(cfg.Issuers)
	set.UseSelfService(cfg.SelfServiceScopes)
	set.CompareSites(cfg.NoPreflights)
	if err := checkClaimLimits(cfg.Limit.Policies, cfg.Issuers); err != nil {
		return nil, err
	}
	if err := checkIssuers(cfg.Issuers, cfg.Routes); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg}
	if err := s.buildEdge(); err != nil {
		return nil, err
	}
	if err := s.buildMail(); err != nil {
		return nil, err
	}
	s.buildHandlers()
	if err := s.SetOAuth(cfg.OAuth); err != nil {
		return nil, err
	}
	s.edge.Mount(s.routeTable())
	s.edge.MountConsole(s.handleConsole)
	s.credentials.Issuers().Configure(policy.KeepingClaims(cfg.Routes, cfg.Issuers), cfg.IssuerHistory...)
	s.use(set)
	s.http, s.gubernator = s.edge.NewServer(), s.limits.NewGubernatorServer()
	return s, nil
}

// buildEdge makes what every request goes through.
func (s *Server) buildEdge() (err error) {
	cfg, listener := &s.cfg, s.cfg.listener()
	s.warnings = warning.New(cfg.Clock, cfg.Logger)
	s.acceptor = conn.New(conn.Config{
		Clock: cfg.Clock, Logger: cfg.Logger, Warnings: s.warnings, HTTP: listener,
		Refused: func(addr netip.Addr) { s.edge.NoteTooManyConnections(addr) },
	})
	s.shadows = policy.NewShadows(cfg.Limits, cfg.Logger)
	s.cluster = cluster.New(cfg.Cluster, cfg.Logger)
	s.incidents = cluster.NewIncidents(s.cluster, cfg.State, cfg.Clock, cfg.Logger)
	s.credentials, err = credential.New(credential.Config{
		State: cfg.State, Limits: cfg.Limits, Sealer: cfg.Sealer, IssuerDir: cfg.IssuerDir, IssuerPeers: cfg.IssuerPeers, Logger: cfg.Logger,
		Warnings: s.warnings, Auth: cfg.Auth, HTTP: listener,
	})
	if err != nil {
		return err
	}
	s.browsers = browser.New(s.credentials, cfg.Auth, listener)
	s.edge, err = edge.New(edge.Config{
		State: cfg.State, Cluster: s.cluster, Incidents: s.incidents, Limits: cfg.Limits, Shadows: s.shadows,
		Credentials: s.credentials, Acceptor: s.acceptor, Browsers: s.browsers, Clock: cfg.Clock, Logger: cfg.Logger,
		Tracer: cfg.Tracer, Started: cfg.Started, Unavailable: cfg.Unavailable, SettingsOutdated: cfg.SettingsOutdated,
		Console: cfg.Console, HandlerTimeout: handlerTimeout,
		Meter: cfg.Usage.Meter, Warnings: s.warnings, Auth: cfg.Auth, HTTP: listener,
	})
	return err
}

// buildMail makes what the handlers send mail with.
func (s *Server) buildMail() (err error) {
	cfg := &s.cfg
	if m := cfg.Mail; m.URL != "" {
		s.sender, err = mail.New(mail.Config{URL: m.URL, Password: m.Password, RootCAs: m.RootCAs, From: m.From, Logger: cfg.Logger})
	}
	s.mail = mailing.New(mailing.Config{
		Sender: s.sender, Link: cfg.Mail.Link, State: cfg.State, Limits: cfg.Limits, Incidents: s.incidents, Refusals: s.edge.Refusals(),
		ClientLimit: cfg.Mail.ClientLimit, Logger: cfg.Logger,
	})
	return err
}

// buildHandlers makes the components that answer requests and commands.
func (s *Server) buildHandlers() {
	cfg, listener := &s.cfg, s.cfg.listener()
	s.passwords = password.New(password.Config{
		Argon2: cfg.Auth.Argon2, Floor: testhook.PasswordFloor, Worker: cfg.HashWorker, State: cfg.State, Logger: cfg.Logger,
	})
	s.gateway = gateway.New(gateway.Config{
		Edge: s.edge, Browsers: s.browsers, Clock: cfg.Clock, Logger: cfg.Logger, State: cfg.State, Tracer: cfg.Tracer,
		Warnings: s.warnings, HTTP: listener, Memory: password.AvailableMemory(),
	})
	s.idempotency = idempotency.New(cfg.State, cfg.Sealer, s.credentials)
	s.limits = ratelimit.New(ratelimit.Config{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Shadows: s.shadows, Edge: s.edge, Clock: cfg.Clock,
		NodeID: cfg.NodeID, Health: s.servingChecks, Members: cfg.Members, Idempotency: s.idempotency,
	})
	s.exports = organization.NewExports()
	keyUsage := func(ids ...string) ([]state.KeyUsage, error) { return s.usage.OfKeys(ids) } // s.usage needs s.organizations
	s.organizations = organization.New(organization.Config{
		State: cfg.State, Cluster: s.cluster, Credentials: s.credentials, Settings: s.edge, Idempotency: s.idempotency,
		Exports: s.exports, Mail: s.mail, Limits: cfg.Limits, KeyUsage: keyUsage, Clock: cfg.Clock, Logger: cfg.Logger, Auth: cfg.Auth, HTTP: listener,
		MayRegister: func() error { return s.accounts.MayRegister() }, // s.accounts is made later
	})
	askQuotas := func(ctx context.Context, buckets []policy.SubjectBucket) []*policy.Exact {
		return s.explain.Quotas(ctx, buckets) // s.explain is made last
	}
	s.usage = usage.New(usage.Config{
		Settings: cfg.Usage, State: cfg.State, Cluster: s.cluster, Leader: cfg.Cluster.Leader, Limits: cfg.Limits,
		InForce: s.edge, Organizations: s.organizations, Clock: cfg.Clock, ClockConfirmed: cfg.ClockConfirmed,
		AskQuotas: askQuotas, Logger: cfg.Logger, HTTP: listener,
	})
	s.owners = &owner.Service{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Settings: s.edge, Organizations: s.organizations, Usage: s.usage,
		Clock: cfg.Clock, Retention: cfg.Usage.Retention,
	}
	s.balances = &prepaid.Service{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Settings: s.edge, Organizations: s.organizations,
		Idempotency: s.idempotency, Meter: cfg.Usage.Meter, Clock: cfg.Clock, Nodes: cfg.Nodes,
		MaxUsageRows: cmp.Or(cfg.Usage.MaxRows, usage.DefaultMaxRows),
	}
	s.owners.Balances = s.balances
	s.accounts = account.New(account.Config{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Credentials: s.credentials, Passwords: s.passwords,
		Sealer: cfg.Sealer, Idempotency: s.idempotency, Organizations: s.organizations, Logger: cfg.Logger, Auth: cfg.Auth, HTTP: listener,
		HandlerTimeout: handlerTimeout, Mail: s.mail,
	})
	s.providers = oauth.New(oauth.Config{
		State: cfg.State, Cluster: s.cluster, Credentials: s.credentials, Browsers: s.browsers, Accounts: s.accounts,
		Clock: cfg.Clock, Logger: cfg.Logger, Auth: cfg.Auth, HTTP: listener,
	})
	s.operations = operator.New(operator.Config{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Settings: s.edge, Sealer: cfg.Sealer,
		Credentials: s.credentials, Passwords: s.passwords, Accounts: s.accounts, Acceptor: s.acceptor, Clock: cfg.Clock,
		NodeID: cfg.NodeID, ClockConfirmed: cfg.ClockConfirmed, RecordIssuers: s.providers.RecordIssuers, OneTimeLinks: s.providers.OneTimeLinks,
		Owners: s.owners, KeyUsage: keyUsage, HandlerTimeout: handlerTimeout, Auth: cfg.Auth,
	})
	s.explain = &explain.Service{
		State: cfg.State, Settings: s.edge, Limits: cfg.Limits, Subjects: s.operations, Accounts: s.accounts, Organizations: s.organizations,
		Balances: s.balances, Nodes: cfg.Nodes, Replay: s.edge.Replay, KeyUsage: keyUsage, Clock: cfg.Clock,
		MailLimit: cfg.Mail.ClientLimit,
	}
}
