package state

import (
	"net/netip"
)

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

// CommandType implements Command.
func (ChangeHold) CommandType() uint16 { return TypeChangeHold }

// SweepBalances ends overdue leases and holds, and deletes the balances of deleted keys and organizations. It needs no request id.
// Refused with CodeInvalid.
type SweepBalances struct {
	Sweep []byte `cbor:"1,keyasint"` // an encoded quota.Sweep
}

// CommandType implements Command.
func (SweepBalances) CommandType() uint16 { return TypeSweepBalances }

// SyncQuotas reports what a node has spent of its allowances, and draws new ones. It needs no request id, because the rules of
// package quota ignore a repetition. Refused with CodeInvalid, or with CodeConflict if the node was removed.
type SyncQuotas struct {
	Node string `cbor:"1,keyasint"`
	Sync []byte `cbor:"2,keyasint"` // an encoded quota.Sync
}

// CommandType implements Command.
func (SyncQuotas) CommandType() uint16 { return TypeSyncQuotas }

// PruneQuotas deletes records of quotas that hold nothing, and old periods. Result.Count says how many. It needs no request id,
// because the rules check each record again. Refused with CodeInvalid.
type PruneQuotas struct {
	Prune []byte `cbor:"1,keyasint"` // an encoded quota.Prune
}

// CommandType implements Command.
func (PruneQuotas) CommandType() uint16 { return TypePruneQuotas }

// ReportLedger is a part of what a node counted of quotas in its ledger before the level rose to 5. It needs no request id either.
// Refused with CodeInvalid.
type ReportLedger struct {
	Node   string `cbor:"1,keyasint"`
	Report []byte `cbor:"2,keyasint"` // an encoded quota.Report
}

// CommandType implements Command.
func (ReportLedger) CommandType() uint16 { return TypeReportLedger }

// ImportSpent sets what quotas have spent in their present windows before an import. A repetition changes nothing. Refused with
// CodeInvalid.
type ImportSpent struct {
	Import []byte `cbor:"1,keyasint"` // an encoded quota.Import
}

// CommandType implements Command.
func (ImportSpent) CommandType() uint16 { return TypeImportSpent }

// Loss says which counters of a node's limiter are missing. Its fields are those of limiter.Loss. Times are Unix milliseconds.
type Loss struct {
	Node     string     `cbor:"1,keyasint"`
	Recorded int64      `cbor:"2,keyasint"`
	Short    int64      `cbor:"3,keyasint"`
	Empty    int64      `cbor:"4,keyasint"`
	Marks    []LossMark `cbor:"5,keyasint"`
	Minute   int64      `cbor:"7,keyasint,omitempty"`
	Index    uint64     `cbor:"6,keyasint"` // of the log entry that last reported it, or restored it with an Excess; 0 in a report

	Jumps []LossJump `cbor:"8,keyasint,omitempty" level:"9"`
}

// LossJump says which counters a node has dropped before its clock jumped back. The fields are those of the limiter's Jump. The first
// three identify it. A report cannot change the others of a jump that the log has, and cannot restore one.
type LossJump struct {
	FromMillis      int64 `cbor:"1,keyasint"`
	ToMillis        int64 `cbor:"2,keyasint"`
	UntilMillis     int64 `cbor:"3,keyasint"`
	MinWindowMillis int64 `cbor:"4,keyasint,omitempty"`
	AtMillis        int64 `cbor:"5,keyasint"`
	Restored        bool  `cbor:"6,keyasint,omitempty"`
}

// LossMark is the high-water mark of an ended process. A report sets only Millis.
type LossMark struct {
	Millis   int64  `cbor:"1,keyasint"`
	Index    uint64 `cbor:"2,keyasint"` // of the log entry that reported it first
	Restored bool   `cbor:"3,keyasint"`
}

// ReportLosses replaces the losses of the nodes that it names. It needs no request id, because a node reports again until the
// state shows what it knows. Refused with CodeInvalid.
type ReportLosses struct {
	Losses []Loss `cbor:"1,keyasint"`
}

// CommandType implements Command.
func (ReportLosses) CommandType() uint16 { return TypeReportLosses }

// RestoreShares gives the shares of all reported losses back, so that limits may be exceeded by them. Refused with CodeConflict if
// a loss was reported after Seen, because the operator has not been told its cost. From level 8 on, it is also refused if the
// losses were restored after Seen. So if several nodes decide the same restore, it happens once.
type RestoreShares struct {
	Seen   uint64       `cbor:"1,keyasint"` // the highest Loss.Index that the operator was shown
	Refill bool         `cbor:"2,keyasint"` // true to fill all token buckets too
	Audit  []AuditEvent `cbor:"3,keyasint"`
	Excess *Excess      `cbor:"4,keyasint,omitempty" level:"8"`
}

// Excess is what a restore has announced. Times are Unix milliseconds.
type Excess struct {
	At      int64 `cbor:"1,keyasint"` // when the shares were restored
	Until   int64 `cbor:"2,keyasint"` // when the last affected window ends, or 0 if no rate in use was affected
	Percent int64 `cbor:"3,keyasint"` // by how much a rate can be exceeded
	Bursts  int64 `cbor:"4,keyasint"` // how often the token buckets were filled
}

// CommandType implements Command.
func (RestoreShares) CommandType() uint16 { return TypeRestoreShares }

// MaxPledges bounds the pledges of one command.
const MaxPledges = 512

// Pledge is a node's promise to take no more than Units from its share of a bucket in one window.
type Pledge struct {
	Bucket []byte `cbor:"1,keyasint"` // 16 bytes
	Window int64  `cbor:"2,keyasint"` // as in the limiter's rule
	Number int64  `cbor:"3,keyasint"` // of the window
	Units  int64  `cbor:"4,keyasint"`
	Until  int64  `cbor:"5,keyasint"` // Unix milliseconds: it is kept until the horizon passes this
}

// RaisePledges records pledges; a lower one changes nothing. Refused with CodeInvalid, or with CodeConflict if the node was
// removed: its pledges are then final, and an heir may use the rest of its shares. From level 5 on, all pledges are final.
type RaisePledges struct {
	Node    string   `cbor:"1,keyasint"`
	Pledges []Pledge `cbor:"2,keyasint"`
}

// CommandType implements Command.
func (RaisePledges) CommandType() uint16 { return TypeRaisePledges }

// How many networks can be blocked at once: by SetBlock, and by SetBlocks.
const (
	MaxBlocks       = 4096
	MaxListedBlocks = 20_000
)

// Block refuses the requests of a network.
type Block struct {
	Network   string `cbor:"1,keyasint"` // a masked netip.Prefix in its canonical form
	CreatedAt int64  `cbor:"2,keyasint"`
	ExpiresAt int64  `cbor:"3,keyasint"` // 0: never
	Note      string `cbor:"4,keyasint"`
}

// HoldsAt reports whether the block is in force at a time in Unix milliseconds.
func (b *Block) HoldsAt(at int64) bool { return b.ExpiresAt == 0 || at < b.ExpiresAt }

// SetBlock stores or replaces a Block. It is refused with CodeConflict if there are MaxBlocks others. With Remove it removes
// the block, and is refused with CodeNotFound if there is none. It first removes the blocks that had expired at PruneAt.
type SetBlock struct {
	Block   Block        `cbor:"1,keyasint"`
	Remove  bool         `cbor:"2,keyasint"`
	PruneAt int64        `cbor:"3,keyasint"`
	Audit   []AuditEvent `cbor:"4,keyasint"`
}

// CommandType implements Command.
func (SetBlock) CommandType() uint16 { return TypeSetBlock }

// SetBlocks is SetBlock for several networks, and changes all of them or none. It is refused with CodeConflict if there would be
// more than MaxListedBlocks. With Remove it skips networks without a block, and is refused with CodeNotFound if none has one.
// Result.Count is the number of blocks that it has stored or removed.
//
// From level 7 on, if thousands of blocks have expired, the command only removes some of them. Result.Outcome is then OutcomeMore,
// and the proposer sends the command again under a new request id.
type SetBlocks struct {
	Networks PackedNetworks `cbor:"1,keyasint"`
	Block    Block          `cbor:"2,keyasint"` // for each network; its own Network is ignored
	Remove   bool           `cbor:"3,keyasint"`
	PruneAt  int64          `cbor:"4,keyasint"`
	Audit    []AuditEvent   `cbor:"5,keyasint"`
	// OnlyExtend skips each network whose block lasts at least as long as Block. Result.Count can then be 0.
	OnlyExtend bool `cbor:"6,keyasint,omitempty" level:"7"`
}

// CommandType implements Command.
func (SetBlocks) CommandType() uint16 { return TypeSetBlocks }

// onlyDisables keeps long lists off a disk that is nearly full.
func (c SetBlocks) onlyDisables() bool { return c.Remove || len(c.Networks) <= 1<<10 }

// PackedNetworks holds prefixes so tightly that thousands fit into one command. Each has a byte with its length, plus packedIPv6
// for that family, and then the bytes of its address that the length covers.
type PackedNetworks []byte

const (
	packedIPv6 = 64
	// MaxPackedNetworks is the length in bytes that leaves room for the rest of a SetBlocks.
	MaxPackedNetworks = 60_000
)

// PackNetworks packs valid prefixes.
func PackNetworks(list []netip.Prefix) (p PackedNetworks) {
	for _, network := range list {
		head := byte(network.Bits())
		if network.Addr().Is6() {
			head += packedIPv6
		}
		p = append(append(p, head), network.Addr().AsSlice()[:(network.Bits()+7)/8]...)
	}
	return p
}

// Unpack returns the masked prefixes, or nil if p is malformed.
func (p PackedNetworks) Unpack() (list []netip.Prefix) {
	for len(p) > 0 {
		bits, size := int(p[0]), 4
		if bits >= packedIPv6 {
			bits, size = bits-packedIPv6, 16
		}
		n := (bits + 7) / 8
		if n > size || n >= len(p) {
			return nil
		}
		var raw [16]byte
		copy(raw[:], p[1:1+n])
		address, _ := netip.AddrFromSlice(raw[:size])
		list, p = append(list, netip.PrefixFrom(address, bits).Masked()), p[1+n:]
	}
	return list
}
