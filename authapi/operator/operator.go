// Package operator has what operators and the leader do with accounts, outside the public API.
//
// Start with commands.go for single changes, [Service.Import] for accounts from other systems, and [Service.Maintain] for
// the leader's upkeep: signing keys, pruning and re-encryption.
//
// Nothing here checks permissions: the admin listener does that before it calls. Commands that take an [Operator] name it
// in the audit log.
//
// A new signing key is published [KeyLead] before it signs. Otherwise programs that cache the key set would refuse the
// first new tokens.
//
// authapi.Server embeds [Service], so each exported method of Service is part of that package's API too.
package operator

import (
	"context"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/cluster"
	"sluice/authapi/conn"
	"sluice/authapi/credential"
	"sluice/authapi/password"
	"sluice/authapi/policy"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State       cluster.State
	Cluster     *cluster.Client
	Limits      policy.Limits
	Settings    policy.InForce
	Sealer      credential.Sealer
	Credentials *credential.Store
	Passwords   *password.Hasher
	Accounts    *account.Service
	Gate        *conn.Gate
	Clock       cluster.Clock

	NodeID         string
	ClockConfirmed func() bool                 // until it is true, nothing is removed for its age
	KeepIssuers    func(context.Context) error // records the providers' issuers; part of each round of upkeep
	HandlerTimeout time.Duration               // bounds one command

	SigningAlgorithm string        // of new signing keys
	SigningRotation  time.Duration // how often the signing key is replaced; 0: only by command
	TokenTTL         time.Duration // of access tokens
	AuditRetention   time.Duration // 0: events are kept for ever
}

// Service carries out the operators' commands and the leader's upkeep. It is safe for concurrent use.
type Service struct {
	cfg         Config
	state       cluster.State
	cluster     *cluster.Client
	limits      policy.Limits
	settings    policy.InForce
	sealer      credential.Sealer
	credentials *credential.Store
	passwords   *password.Hasher
	accounts    *account.Service
	gate        *conn.Gate
	clock       cluster.Clock

	upkeep    upkeep
	resealing resealing
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, limits: cfg.Limits,
		settings: cfg.Settings, sealer: cfg.Sealer, credentials: cfg.Credentials, passwords: cfg.Passwords,
		accounts: cfg.Accounts, gate: cfg.Gate, clock: cfg.Clock,
	}
}
