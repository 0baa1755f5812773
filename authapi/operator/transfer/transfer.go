// Package transfer imports and exports users, organizations, owners and API keys as NDJSON.
//
// Start with [Importer.Import] and [WriteExport]. [WriteBackupLines] writes the records of a backup as lines that an import
// accepts. reimport.go decides what a line changes in a record that exists.
//
// Package operator offers these under the same names, and provides the steps that an import shares with its commands. Nothing
// here checks permissions.
package transfer

import (
	"context"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/apiconfig"
	"sluice/authapi/billing/owner"
	"sluice/authapi/credential"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// Importer imports in the name of one operator. All fields are required.
type Importer struct {
	State     replica.State
	Cluster   *replica.Client
	Settings  policy.InForce
	Sealer    credential.Sealer
	Passwords *password.Hasher
	Accounts  *account.Service
	Owners    *owner.Service
	Clock     replica.Clock
	Auth      apiconfig.Auth

	// Event makes an audit event with the operator as its actor; detail is pairs of name and value.
	Event func(now time.Time, name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent
	// WithOrganization returns the context for a change of an organization. The first such change stores the default organization.
	WithOrganization func(ctx context.Context, id string) (context.Context, error)
	// Disable disables an organization.
	Disable func(ctx context.Context, id string) error
	// TransferEmail is [account.Service.TransferEmail] for the operator. detail is for its events.
	TransferEmail func(user *state.User, email string, detail ...string) (*state.EmailTransfer, error)
	// CatchUpOnLocked lets TransferEmail find an account that has just registered at another node.
	CatchUpOnLocked func() error
	// WithoutActor returns the command that revokes a key by its present hash.
	WithoutActor func(key *state.APIKey, revoke state.RevokeKey) state.RevokeKeyBySecret

	// Warn passes warnings to the operator.
	Warn func(ctx context.Context, warnings ...string)
	// UnlistedAdvice names scopes that a self-service organization lacks, and the cures.
	UnlistedAdvice func(unlisted []string) string
}

var asOperator = state.Actor{Operator: true}
