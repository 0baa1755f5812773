package state

import (
	"errors"
	"fmt"
)

// Codes of refusals. They cross the wire between nodes and become HTTP codes in authapi's one table.
const (
	CodeNotFound      = "not_found"
	CodeForbidden     = "forbidden"
	CodeConflict      = "conflict"
	CodeUsernameTaken = "username_taken"
	CodeEmailTaken    = "email_taken"
	CodeSessionEnded  = "session_ended"
	// CodeLastOwner means that an organization would be left without an owner who can act.
	CodeLastOwner = "last_owner"
	// CodePersonalOrganization means that the change is impossible for a personal organization, which keeps its one owner until
	// the account ends.
	CodePersonalOrganization = "personal_organization"
	CodeAlreadyMember        = "already_member"
	// CodeMembershipLimit means that the organization has the maximum number of members, or the user the maximum number of
	// memberships.
	CodeMembershipLimit = "membership_limit"
	// CodeKeyLimit means that the organization has the maximum number of API keys.
	CodeKeyLimit = "key_limit"
	// CodeMetadataLimit means that a MetadataPatch would make the metadata too large.
	CodeMetadataLimit = "metadata_limit"
	// CodePreconditionFailed means that the record has none of the entity tags that the command expects.
	CodePreconditionFailed = "precondition_failed"
	// CodeOwnerLimit means that the organization has the maximum number of owners' records.
	CodeOwnerLimit = "owner_limit"
	// CodeStorageLimit means that the tenant, or the owner of the acting key, has stored as much as it may.
	CodeStorageLimit = "storage_limit"
	// CodeTooManyKeys means that the tenant has used up its daily budget for the Idempotency-Keys of holds and charges.
	CodeTooManyKeys = "too_many_idempotency_keys"
	// CodeNotASeller means that only a seller may make this change to an owner.
	CodeNotASeller = "not_a_seller"
	// CodeIdentityTaken means that the identity at a provider belongs to another user.
	CodeIdentityTaken = "identity_taken"
	// CodeLastSignIn means that the user would be left without a way to sign in.
	CodeLastSignIn = "last_sign_in"
	// CodeAlreadyUsed means that a Once was used before. It never reaches a client under this name.
	CodeAlreadyUsed = "already_used"
	// CodeIdempotencyMismatch means that the Idempotency-Key was used with another request.
	CodeIdempotencyMismatch = "idempotency_key_reused"
	// CodeTooManyResets means that more buckets were reset recently than can be remembered. A retry helps after their windows
	// have ended.
	CodeTooManyResets = "too_many_resets"
	// CodeChangeTooLarge means that the command's changes do not fit into one transaction of the database.
	CodeChangeTooLarge = "change_too_large"
	// CodeInvalid means that a field has an impossible value (an empty id, a hash that is not 32 bytes). Only a mistake in the
	// proposer makes such a command; it is refused, so that it can't stop the cluster.
	CodeInvalid = "invalid_command"
)

// Outcomes of RefreshSession.
const (
	OutcomeRotated  = "rotated"
	OutcomeReplayed = "replayed"
	OutcomeReused   = "reused"
)

// OutcomeNoRoom means that ResetBucket reset nothing, because the customer has used up its quota of resets. From level 5 on,
// it also replaces CodeTooManyResets if the command has handed back old resets, because a refusal would undo that.
const OutcomeNoRoom = "no_room"

// Result is the outcome of a command. A refused command has changed nothing, unless its comment says otherwise.
type Result struct {
	// Refused is one of the codes above, "" if the command was done.
	Refused string `cbor:"1,keyasint"`
	Outcome string `cbor:"2,keyasint"`
	Count   int    `cbor:"3,keyasint"`
	// Replay is set if the command's Idempotency-Key was already used for the same request. It holds the first answer; nothing
	// was changed.
	Replay *Idempotency `cbor:"4,keyasint"`
	// ExpiresAt is the expiry of a new or refreshed session.
	ExpiresAt int64 `cbor:"5,keyasint"`
	// Index is the index of the log entry that was applied.
	Index uint64 `cbor:"6,keyasint"`
	// Rows has one byte, RowDone or another, for each row of ImportAccounts. If empty, it is not encoded, so older versions can
	// read the result.
	Rows string `cbor:"7,keyasint,omitempty"`
	// Run is the start of a new [RevocationRun].
	Run int64 `cbor:"8,keyasint,omitempty" level:"9"`
}

// Refusal is a Result.Refused as an error.
type Refusal struct{ Code string }

// Err returns a *Refusal if the command was refused, and otherwise nil.
func (r Result) Err() error {
	if r.Refused == "" {
		return nil
	}
	return &Refusal{Code: r.Refused}
}

func (r *Refusal) Error() string { return "refused: " + r.Code }

// The errors of a change that got no result. The public API answers each of them with 503.
var (
	// ErrUnavailable means that the change did not happen: there is no leader, or a queue is full. A retry is safe.
	ErrUnavailable = errors.New("cluster unavailable")
	// ErrUnknown means that the change may or may not have happened. Only a retry under the same request id is safe.
	ErrUnknown = errors.New("outcome unknown")
	// ErrOverloaded means that a bounded queue, such as that of password hashing, is full. Nothing happened.
	ErrOverloaded = errors.New("overloaded")
)

// Unknown returns an ErrUnknown with the text of cause. It does not wrap cause, which may be the refusal of a later attempt: a caller
// that found that refusal would say that nothing has happened.
func Unknown(cause error) error {
	if errors.Is(cause, ErrUnknown) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrUnknown, errors.New(cause.Error()))
}

// ErrSecretsKey means that this node's key for secrets at rest is not the one that the cluster's secrets are encrypted under.
// Retrying does not help: the node needs the cluster's key.
var ErrSecretsKey = errors.New("the key for secrets at rest is not the cluster's")

// ClaimRequest reserves an Idempotency-Key for a request whose effect is outside the log. Claim has the Status 0. If the key is
// taken, Result.Replay is the earlier claim or its answer. Refused with CodeIdempotencyMismatch.
type ClaimRequest struct {
	Claim Idempotency `cbor:"1,keyasint"`
}

// EndClaim replaces a claim by the request's answer. If Answer is the claim itself, it frees the key. Refused with CodeNotFound.
//
// If the claim names a hold, Answer must name it too. An answer is then stored only while the hold is open, and freeing the key
// releases the hold. Freeing is refused with CodeConflict if the hold has an answer, because a client may have it.
type EndClaim struct {
	Answer Idempotency `cbor:"1,keyasint"`
}

func (ClaimRequest) CommandType() uint16 { return TypeClaimRequest }
func (EndClaim) CommandType() uint16     { return TypeEndClaim }
