// Package operator implements the admin commands for accounts and the leader's maintenance, outside the public API.
//
// Start with commands.go for single changes, [Service.Import] for accounts from other systems, and [Service.Maintain] for the
// leader's maintenance.
//
// Repairs (repairs.go) let operators do in any organization what its members can do. They propose the members' own commands with the
// operator as their actor, so the same rules decide. A user is named by id, user name or e-mail address. A note goes into the audit log.
//
// Nothing here checks permissions: the admin listener does that before it calls. Commands that take an [Operator] name it in
// the audit log. An error of type *web.Problem can be shown to the operator; other errors are for the log, unless a method
// lists them.
//
// # Signing keys
//
// The signing key is rotated on schedule, by command, or because the configured algorithm has changed. A new key is published
// [KeyLead] before it signs. Otherwise programs that cache the key set would refuse the first new tokens. The previous key then
// verifies for one token lifetime and one minute more. At most four keys verify at a time. Beyond that, a scheduled rotation
// waits and a command is refused.
//
// # Re-encryption
//
// After [Service.RotateSecretsKey], the leader re-encrypts the refresh key, the signing keys, the gossip keys and the stored
// responses of idempotent requests, a part in each round. Its position is not replicated: a new leader starts again and skips
// what is done. The work is complete after two passes in a row find nothing. One pass is not enough, because a node that has
// not yet seen the new key may still encrypt a response under the previous one.
package operator

import (
	"context"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/authapi/apiconfig"
	"sluice/authapi/billing/owner"
	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State       replica.State
	Cluster     *replica.Client
	Limits      policy.Limits
	Settings    policy.InForce
	Sealer      credential.Sealer
	Credentials *credential.Store
	Passwords   *password.Hasher
	Accounts    *account.Service
	Owners      *owner.Service
	Acceptor    *conn.Acceptor
	KeyUsage    organization.KeyUsage
	Clock       replica.Clock

	NodeID         string
	ClockConfirmed func() bool                 // until it is true, nothing is removed for its age
	RecordIssuers  func(context.Context) error // records the providers' issuers; part of each round of upkeep
	HandlerTimeout time.Duration               // bounds one command

	// OneTimeLinks returns the URLs that link an identity in exchange for a one-time password.
	OneTimeLinks func(userID, passwordHash string) ([]string, error)

	Auth apiconfig.Auth
}

// Service carries out the operators' commands and the leader's upkeep. It is safe for concurrent use.
type Service struct {
	cfg Config

	upkeep    upkeep
	resealing resealing
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{cfg: cfg}
}
