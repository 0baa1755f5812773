package wire

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
)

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

func (r *Reader) Note() DebtNote {
	n := DebtNote{Bucket: r.name()}
	n.Rule = rule.Rule{Limit: r.Units(rule.MaxLimit), Window: r.Units(rule.MaxLimit), Algorithm: rule.Algorithm(r.Byte()), Burst: r.Units(rule.MaxLimit)}
	n.Generation, n.Units, n.Idle = r.Uvarint(), r.Units(MaxDebt), r.signed(rule.MaxWireUnit)
	if !rule.ValidRule(&n.Rule) || n.Rule.Limit == 0 {
		r.fail()
	}
	return n
}

// MaxDebt bounds one origin's debt in a bucket, in units. The sum over all peers fits an int64.
const MaxDebt = 100 * rule.MaxCost

// DebtNote is what an origin says of its debt in a bucket.
type DebtNote struct {
	Bucket     rule.BucketID // the first name
	Rule       rule.Rule
	Generation uint64 // a later reset ends the debt
	Units      int64
	Idle       int64 // Unix milliseconds from which units stand idle unless the origin takes them
}
