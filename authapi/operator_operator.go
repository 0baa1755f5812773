package authapi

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

// operatorConfig is what newOperatorService needs. A field is required unless its comment says otherwise.
type operatorConfig struct {
	State       State
	Cluster     *cluster.Client
	Limits      Limits
	Settings    policy.InForce
	Sealer      Sealer
	Credentials *credential.Store
	Passwords   *password.Hasher
	Accounts    *account.Service
	Gate        *conn.Gate
	Clock       Clock

	NodeID         string
	ClockConfirmed func() bool                 // until it is true, nothing is removed for its age
	KeepIssuers    func(context.Context) error // records the providers' issuers; part of each round of upkeep
	HandlerTimeout time.Duration               // bounds one command

	SigningAlgorithm string        // of new signing keys
	SigningRotation  time.Duration // how often the signing key is replaced; 0: only by command
	TokenTTL         time.Duration // of access tokens
	AuditRetention   time.Duration // 0: events are kept for ever
}

// operatorService carries out the operators' commands and the leader's upkeep. It is safe for concurrent use.
type operatorService struct {
	cfg         operatorConfig
	state       State
	cluster     *cluster.Client
	limits      Limits
	settings    policy.InForce
	sealer      Sealer
	credentials *credential.Store
	passwords   *password.Hasher
	accounts    *account.Service
	gate        *conn.Gate
	clock       Clock

	upkeep    upkeep
	resealing resealing
}

// newOperatorService returns the operatorService for cfg. It starts no goroutines.
func newOperatorService(cfg operatorConfig) *operatorService {
	return &operatorService{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, limits: cfg.Limits,
		settings: cfg.Settings, sealer: cfg.Sealer, credentials: cfg.Credentials, passwords: cfg.Passwords,
		accounts: cfg.Accounts, gate: cfg.Gate, clock: cfg.Clock,
	}
}
