package authapi

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/account/mailing"
	"sluice/authapi/account/oauth"
	"sluice/authapi/account/organization"
	"sluice/authapi/base/memory"
	"sluice/authapi/base/smtp"
	"sluice/authapi/billing/owner"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/billing/usage"
	"sluice/authapi/check/ratelimit"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/browser"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/gateway"
	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/warning"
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
	set, _, err := buildLive(cfg.Live(), nil)
	if err != nil {
		return nil, err
	}
	set.CompareSites(cfg.NoPreflights)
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
	s.Edge.Mount(s.Routes())
	s.Edge.MountConsole(s.handleConsole)
	s.Credentials.Issuers().Configure(policy.KeepingClaims(cfg.Routes, cfg.Issuers), cfg.IssuerHistory...)
	s.use(set)
	s.http, s.gubernator = s.Edge.NewServer(), s.Checks.NewGubernatorServer()
	return s, nil
}

// buildEdge makes what every request goes through.
func (s *Server) buildEdge() (err error) {
	cfg := &s.cfg
	s.Warnings = warning.New(cfg.Clock, cfg.Logger)
	s.Acceptor = conn.New(conn.Config{
		Clock: cfg.Clock, Logger: cfg.Logger, Warnings: s.Warnings, HTTP: cfg.HTTP,
		Refused: func(addr netip.Addr) { s.Edge.NoteTooManyConnections(addr) },
	})
	s.Shadows = policy.NewShadows(cfg.Limits, cfg.Logger)
	s.cluster = replica.New(cfg.Cluster, cfg.Logger)
	s.Incidents = replica.NewIncidents(s.cluster, cfg.State, cfg.Clock, cfg.Logger)
	s.Credentials, err = credential.New(credential.Config{
		State: cfg.State, Limits: cfg.Limits, Sealer: cfg.Sealer, IssuerDir: cfg.IssuerDir, IssuerPeers: cfg.IssuerPeers, Logger: cfg.Logger,
		Warnings: s.Warnings, Auth: cfg.Auth, HTTP: cfg.HTTP,
	})
	if err != nil {
		return err
	}
	s.Browsers = browser.New(s.Credentials, cfg.Auth, cfg.HTTP)
	s.Edge, err = edge.New(edge.Config{
		State: cfg.State, Cluster: s.cluster, Incidents: s.Incidents, Limits: cfg.Limits, Shadows: s.Shadows,
		Credentials: s.Credentials, Acceptor: s.Acceptor, Browsers: s.Browsers, Clock: cfg.Clock, Logger: cfg.Logger,
		Tracer: cfg.Tracer, Started: cfg.Started, Unavailable: cfg.Unavailable, SettingsOutdated: cfg.SettingsOutdated,
		Console: cfg.Console, HandlerTimeout: handlerTimeout,
		Meter: cfg.Usage.Meter, Warnings: s.Warnings, Auth: cfg.Auth, HTTP: cfg.HTTP,
	})
	return err
}

// buildMail makes what the handlers send mail with.
func (s *Server) buildMail() (err error) {
	cfg := &s.cfg
	if m := cfg.Mail; m.URL != "" {
		s.Mail, err = smtp.New(smtp.Config{URL: m.URL, Password: m.Password, RootCAs: m.RootCAs, From: m.From, Logger: cfg.Logger})
	}
	s.mailing = mailing.New(mailing.Config{
		Sender: s.Mail, Link: cfg.Mail.Link, State: cfg.State, Limits: cfg.Limits, Incidents: s.Incidents, Refusals: s.Edge.Refusals(),
		ClientLimit: cfg.Mail.ClientLimit, Logger: cfg.Logger,
	})
	return err
}

// buildHandlers makes the components that answer requests and commands.
func (s *Server) buildHandlers() {
	cfg := &s.cfg
	s.Passwords = password.New(password.Config{
		Argon2: cfg.Auth.Argon2, Floor: cfg.PasswordFloor, Worker: cfg.HashWorker, State: cfg.State, Logger: cfg.Logger,
	})
	s.Gateway = gateway.New(gateway.Config{
		Edge: s.Edge, Browsers: s.Browsers, Clock: cfg.Clock, Logger: cfg.Logger, State: cfg.State, Tracer: cfg.Tracer,
		Warnings: s.Warnings, HTTP: cfg.HTTP, Memory: memory.Available(), Dial: cfg.Dial,
	})
	s.idempotency = idempotency.New(cfg.State, cfg.Sealer, s.Credentials)
	s.Checks = ratelimit.New(ratelimit.Config{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Shadows: s.Shadows, Edge: s.Edge, Clock: cfg.Clock,
		NodeID: cfg.NodeID, Health: s.servingChecks, Members: cfg.Members, Idempotency: s.idempotency,
	})
	s.Exports = organization.NewExports()
	keyUsage := func(ids ...string) ([]state.KeyUsage, error) { return s.Usage.OfKeys(ids) } // s.usage needs s.organizations
	s.organizations = organization.New(organization.Config{
		State: cfg.State, Cluster: s.cluster, Credentials: s.Credentials, Settings: s.Edge, Idempotency: s.idempotency,
		Exports: s.Exports, Mail: s.mailing, Limits: cfg.Limits, KeyUsage: keyUsage, Clock: cfg.Clock, Logger: cfg.Logger, Auth: cfg.Auth, HTTP: cfg.HTTP,
		MayRegister: func() error { return s.Accounts.MayRegister() }, // s.accounts is made later
	})
	askQuotas := func(ctx context.Context, buckets []policy.SubjectBucket) []*policy.Exact {
		return s.Explain.Quotas(ctx, buckets) // s.explain is made last
	}
	s.Usage = usage.New(usage.Config{
		Settings: cfg.Usage, State: cfg.State, Cluster: s.cluster, Leader: cfg.Cluster.Leader, Limits: cfg.Limits,
		InForce: s.Edge, Organizations: s.organizations, Clock: cfg.Clock, ClockConfirmed: cfg.ClockConfirmed,
		AskQuotas: askQuotas, Logger: cfg.Logger, HTTP: cfg.HTTP,
	})
	s.owners = &owner.Service{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Settings: s.Edge, Organizations: s.organizations, Usage: s.Usage,
		Clock: cfg.Clock, Retention: cfg.Usage.Retention,
	}
	s.prepaid = &prepaid.Service{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Settings: s.Edge, Organizations: s.organizations,
		Idempotency: s.idempotency, Meter: cfg.Usage.Meter, Clock: cfg.Clock, Nodes: cfg.Nodes,
		MaxUsageRows: cmp.Or(cfg.Usage.MaxRows, usage.DefaultMaxRows),
	}
	s.owners.Balances = s.prepaid
	s.Accounts = account.New(account.Config{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Credentials: s.Credentials, Passwords: s.Passwords,
		Sealer: cfg.Sealer, Idempotency: s.idempotency, Organizations: s.organizations, Logger: cfg.Logger, Auth: cfg.Auth, HTTP: cfg.HTTP,
		HandlerTimeout: handlerTimeout, Mail: s.mailing,
	})
	s.providers = oauth.New(oauth.Config{
		State: cfg.State, Cluster: s.cluster, Credentials: s.Credentials, Browsers: s.Browsers, Accounts: s.Accounts,
		Clock: cfg.Clock, Logger: cfg.Logger, Auth: cfg.Auth, HTTP: cfg.HTTP,
	})
	s.Operator = operator.New(operator.Config{
		State: cfg.State, Cluster: s.cluster, Limits: cfg.Limits, Settings: s.Edge, Sealer: cfg.Sealer,
		Credentials: s.Credentials, Passwords: s.Passwords, Accounts: s.Accounts, Acceptor: s.Acceptor, Clock: cfg.Clock,
		NodeID: cfg.NodeID, ClockConfirmed: cfg.ClockConfirmed, RecordIssuers: s.providers.RecordIssuers, OneTimeLinks: s.providers.OneTimeLinks,
		Owners: s.owners, KeyUsage: keyUsage, HandlerTimeout: handlerTimeout, Auth: cfg.Auth,
	})
	s.Balances = operator.NewBalances(s.Operator, s.prepaid)
	s.Explain = &explain.Service{
		State: cfg.State, Settings: s.Edge, Limits: cfg.Limits, Subjects: s.Operator, Accounts: s.Accounts, Organizations: s.organizations,
		Balances: s.prepaid, Nodes: cfg.Nodes, Replay: s.Edge.Replay, KeyUsage: keyUsage, Clock: cfg.Clock,
		MailLimit: cfg.Mail.ClientLimit,
	}
}
