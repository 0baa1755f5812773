package wire

import (
	"encoding/binary"
	"math"

	"sluice/limiter/internal/rule"
)

// MaxDebt bounds one node's debt in a bucket, in units. With this bound, the sum over all nodes fits in an int64.
const MaxDebt = 100 * rule.MaxCost

// DebtNote is a node's report of its own debt in one bucket. A debt is the unpaid part of a charge that came after the request
// was answered. The node that owes the debt is called its origin.
type DebtNote struct {
	Bucket rule.BucketID // the bucket's original ID, which a reset does not change
	Rule   rule.Rule
	// Generation identifies the last reset of the bucket before the debt arose. A later reset has a higher number, and cancels
	// the debt.
	Generation uint64
	// Units is the unpaid amount in whole units. It is 0 if the debt is paid.
	Units int64
	// Idle is when the debt starts to shrink by itself, in Unix milliseconds. From then on, the bucket has free units that would
	// expire unless the debt is paid with them. Such expired units count as payment, so the debt ends even if the owing node is
	// down. In a fixed window, Idle is the window's end.
	Idle int64
	// Tenant is the customer who owes the debt. It is 0 if there is none, or if it is not known.
	Tenant rule.Tenant
}

// AppendNote appends n to b, without its tenant. The format is described in packets.go of package debt.
func AppendNote(b []byte, n *DebtNote) []byte {
	b = append(b, n.Bucket[:]...)
	b = binary.AppendUvarint(b, uint64(n.Rule.Limit))
	b = binary.AppendUvarint(b, uint64(n.Rule.Window))
	b = append(b, byte(n.Rule.Algorithm))
	b = binary.AppendUvarint(b, uint64(n.Rule.Burst))
	b = binary.AppendUvarint(b, n.Generation)
	b = binary.AppendUvarint(b, uint64(n.Units))
	return binary.AppendVarint(b, n.Idle)
}

// Note reads a note that [AppendNote] wrote. A note with an invalid rule or a limit of 0 sets r.Bad.
func (r *Reader) Note() DebtNote {
	n := DebtNote{Bucket: r.BucketID()}
	n.Rule = rule.Rule{
		Limit:     r.Bounded(rule.MaxLimit),
		Window:    r.Bounded(rule.MaxLimit),
		Algorithm: rule.Algorithm(r.Byte()),
		Burst:     r.Bounded(rule.MaxLimit),
	}
	n.Generation = r.Uvarint()
	n.Units = r.Bounded(MaxDebt)
	n.Idle = r.signed(rule.MaxWireUnit)
	if !rule.ValidRule(&n.Rule) || n.Rule.Limit == 0 {
		r.fail()
	}
	return n
}

// AppendTenantNote appends n to b, followed by its tenant.
func AppendTenantNote(b []byte, n *DebtNote) []byte {
	return binary.AppendUvarint(AppendNote(b, n), uint64(n.Tenant))
}

// TenantNote reads a note that [AppendTenantNote] wrote.
func (r *Reader) TenantNote() DebtNote {
	n := r.Note()
	n.Tenant = rule.Tenant(r.Bounded(math.MaxUint32))
	return n
}
