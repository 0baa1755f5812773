package state

// ChangeBalance creates, changes or deletes a balance. Result.Outcome or Result.Refused is a quota.Outcome. It is also refused with
// CodeForbidden. Audit is written only if the outcome is quota.Done.
type ChangeBalance struct {
	Actor  Actor        `cbor:"1,keyasint"`
	Change []byte       `cbor:"2,keyasint"` // an encoded quota.BalanceChange
	Audit  []AuditEvent `cbor:"3,keyasint"`
}

// CommandType implements Command.
func (ChangeBalance) CommandType() uint16 { return TypeChangeBalance }

// ChangeHold opens, renews or settles a hold. Result.Outcome or Result.Refused is a quota.Outcome, and Result.ExpiresAt is the hold's
// expiry. The proposer checks the caller's rights, as for any other spending.
type ChangeHold struct {
	Change []byte `cbor:"1,keyasint"` // an encoded quota.HoldChange
	// Usage is added if the outcome is quota.Done, so that a crash cannot separate a settlement from its usage. Usage and
	// MaxRows are like the Rows and MaxRows of [AddUsage].
	Usage   []byte `cbor:"70,keyasint,omitempty" level:"6"`
	MaxRows uint64 `cbor:"71,keyasint,omitempty" level:"6"`
	// Claim is as in [ClaimRequest], but is stored only if the outcome is quota.Done. If its key is taken, nothing changes. If the
	// budget for claims is used up, the hold opens without it.
	Claim *Idempotency `cbor:"130,keyasint,omitempty" level:"13"`
}

// HoldUsageLevel is the level from which ChangeHold can have Usage.
const HoldUsageLevel = Level6

// CommandType implements Command.
func (ChangeHold) CommandType() uint16 { return TypeChangeHold }

// SweepBalances ends overdue leases and holds, and deletes the balances of deleted keys and organizations. It needs no request id.
// Refused with CodeInvalid.
type SweepBalances struct {
	Sweep []byte `cbor:"1,keyasint"` // an encoded quota.Sweep
}

// CommandType implements Command.
func (SweepBalances) CommandType() uint16 { return TypeSweepBalances }
