// Package quota keeps limits with long windows, balances and slots in the cluster's log, so that they survive the loss of a node.
//
// A quota is one replicated [Record]. A node draws (reserves) a small allowance from the record, spends the allowance locally,
// and counts in a mapped file. If units run short, all nodes return what they do not use, and the log decides each request.
// If a node is lost, the quota loses at most that node's allowance.
//
// This package is the replicated side, and [Rules] are its state machine. Package allowance decides requests, and changes the state only
// with [Sync]. Neither reads a clock, generates a random number or depends on the order of a map.
// DESIGN.md explains the protocol and has a glossary.
package quota

import (
	"encoding/binary"
	"errors"
	"slices"

	"sluice/limiter/internal/rule"
)

// ID names a quota.
type ID = rule.QuotaID

// MaxUnits bounds every count, so that sums cannot overflow. Charges beyond it are dropped.
const MaxUnits = int64(1) << 57

// The first byte of a key says what the value is. These bytes are on disk: never change or reuse one. [Merge] relies on their order.
const (
	BookPrefix    = 'b' // b -> Book
	HoldPrefix    = 'h' // h<hold> -> Hold
	DuePrefix     = 'i' // i<time><hold> -> true
	PagePrefix    = 'l' // l<source><page> -> a page of a node's report of its ledger
	IndexPrefix   = 'n' // n<organization>0<owner>0<policy>0<quota> -> Label
	OffersPrefix  = 'o' // o<holder> -> the IDs of quotas
	RecordPrefix  = 'r' // r<quota> -> Record
	PeriodPrefix  = 's' // s<quota><part> -> Period
	TenantPrefix  = 't' // t<tenant> -> Tenant
	UpgradePrefix = 'u' // u -> Upgrade
	EntryPrefix   = 'v' // v<balance><number> -> Entry
	GrantPrefix   = 'w' // w<balance><grant> -> Entry
	ListPrefix    = 'x' // x<balance> -> BalanceName
	StoredPrefix  = 'y' // y<tenant> -> Tenant, which counts the keys that begin with h, v, w and x
)

// BookKey returns the key of the Book.
func BookKey() []byte { return []byte{BookPrefix} }

// RecordKey returns the key of a quota's Record.
func RecordKey(id ID) []byte { return slices.Concat([]byte{RecordPrefix}, id[:]) }

// SubjectKey returns the key prefix of a subject's Records under one policy, for all windows and algorithms.
func SubjectKey(id ID) []byte { return RecordKey(id)[:1+20] }

// PeriodKey returns the key of what a quota served in a calendar period.
func PeriodKey(id ID, part int64) []byte {
	return binary.BigEndian.AppendUint64(PeriodsOf(id), uint64(part))
}

// TenantKey returns the key of a Tenant. tenant is a result of ID.Tenant.
func TenantKey(tenant uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{TenantPrefix}, tenant)
}

// ErrInvalid means that a command has impossible values. Only a bug in the proposer causes it.
var ErrInvalid = errors.New("invalid command for quotas")

// Check returns an error if this version cannot read a stored value.
func Check(key, value []byte) (err error) {
	// A key is of the same kind as an example if it has its prefix and its length.
	is := func(like []byte) bool { return len(key) == len(like) && key[0] == like[0] }
	switch {
	case is(BookKey()):
		_, err = Decode[Book](value)
	case is(RecordKey(ID{})):
		_, err = Decode[Record](value)
	case is(PeriodKey(ID{}, 0)):
		_, err = Decode[Period](value)
	case isIndexKey(key):
		_, err = Decode[Label](value)
	case is(HoldKey(HoldID{})):
		_, err = Decode[Hold](value)
	case is(dueKey(0, HoldID{})):
		_, err = Decode[bool](value)
	case is(EntryKey(ID{}, 0)), is(GrantKey(ID{}, [16]byte{})):
		_, err = Decode[Entry](value)
	case is(ListKey(ID{})):
		_, err = Decode[BalanceName](value)
	case is(TenantKey(0)), is(storedKey(make([]byte, tenantBytes))):
		_, err = Decode[Tenant](value)
	case is(UpgradeKey()):
		_, err = Decode[Upgrade](value)
	case is(OffersKey(0)):
		if len(value)%len(ID{}) != 0 {
			err = errors.New("not a list of offers")
		}
	case is(pageKey(0, 0)):
		if len(value) < 8 || !walk(value[8:], nil, nil) {
			err = errors.New("not a page of a report")
		}
	default:
		err = errors.New("unknown key of quotas")
	}
	return err
}

// Valid reports whether id has a window and an algorithm that a quota can have.
func Valid(id ID) bool {
	rl := id.Rule(1)
	return rule.ValidRule(&rl) && rl.Algorithm != rule.TokenBucket
}

// ValidLimit reports whether id names a quota, a balance or slots, and limit is in the range of a rule.
func ValidLimit(id ID, limit int64) bool {
	validID := Windowless(id) || Valid(id)
	return validID && limit >= 0 && limit <= rule.MaxLimit
}

// GridOf returns the parts of a quota's windows.
func GridOf(id ID) rule.Grid {
	rl := id.Rule(0)
	return rule.GridOf(&rl)
}

// HasPeriods reports whether a quota counts by the calendar.
func HasPeriods(id ID) bool { return id.Rule(0).Window > rule.MaxWindow }
