package allowance

import (
	"math"
	"slices"

	"sluice/limiter/quota"
)

// refund is a refund that waits, because the node has no allowance, or has an unreported refund for another part. It has its own file record
// in the file, so it survives the process.
type refund struct {
	fileRecord
	inFile bool // false if the file could not grow
}

// The file record of a refund has refundMark in wordAllowance. It uses wordRefunded and wordRefundPart, and these words.
const (
	refundMark = math.MaxUint64
	wordMoved  = wordSpent // if not 0: the refund is part of the allowance's total once that total has this value
	wordSince  = wordCarry // the Record.Since of the advance
)

func (r refund) units() quota.Units {
	return quota.Units{Part: r.get(wordRefundPart), Units: r.get(wordRefunded)}
}

// takesRefunds reports whether the allowance's total can take a refund. All unreported refunds in that total must be for one part.
// A refund waits for the carry, which may include its advance.
func (e *entry) takesRefunds(part int64) bool {
	return e.mine.ID != 0 && !e.closing && e.carry == 0 && (e.refunded == e.mine.Refunded || part == e.fileRecord.get(wordRefundPart))
}

func (e *entry) addRefund(u quota.Units) {
	e.refunded = min(e.refunded+u.Units, quota.MaxUnits)
	e.fileRecord.set(wordRefundPart, u.Part)
	e.fileRecord.set(wordRefunded, e.refunded)
}

// refund writes a refund to the file.
func (n *Node) refund(e *entry, u quota.Units) {
	if len(e.refunds) == 0 && e.takesRefunds(u.Part) {
		e.addRefund(u)
		return
	}
	i := slices.IndexFunc(e.refunds, func(r refund) bool { return r.units().Part == u.Part && r.words[wordSince] == e.record.Since })
	if i < 0 {
		i, e.refunds = len(e.refunds), append(e.refunds, n.newRefund(e, u.Part))
	}
	e.refunds[i].set(wordRefunded, min(e.refunds[i].units().Units+u.Units, quota.MaxUnits))
}

// newRefund returns a refund of 0 units.
func (n *Node) newRefund(e *entry, part int64) refund {
	n.tenants.mu.Lock()
	defer n.tenants.mu.Unlock()
	s, err := n.takeFileRecord()
	if err != nil {
		s = NewPage(1).fileRecords()[0]
	}
	s.assign(e.id, [RecordWords]uint64{wordAllowance: refundMark, wordRefundPart: uint64(part), wordSince: e.record.Since})
	return refund{s, err == nil}
}

func (n *Node) freeRefund(r refund) {
	if r.set(wordInUse, 0); r.inFile {
		n.tenants.mu.Lock()
		defer n.tenants.mu.Unlock()
		n.tenants.free = append(n.tenants.free, r.fileRecord)
	}
}

// moveRefunds adds waiting refunds to the allowance's total. A refund from before a reset counts only in its period.
func (n *Node) moveRefunds(e *entry) {
	e.refunds = slices.DeleteFunc(e.refunds, func(r refund) bool {
		switch u, since := r.units(), r.words[wordSince]; {
		case since != 0 && since != e.record.Since && !n.Off.Lacks(quota.RefundNotAcrossReset):
			e.addLate(u.Part, -u.Units)
		case e.takesRefunds(u.Part):
			r.set(wordMoved, e.refunded+u.Units) // first, so that a crash cannot refund it twice
			e.addRefund(u)
		default:
			return false
		}
		n.freeRefund(r)
		return true
	})
}

// loadRefund gives a refund from the file to its entry, unless the previous process had already moved it.
func (n *Node) loadRefund(s fileRecord) {
	r, moved := refund{s, true}, s.get(wordMoved)
	e := n.shardOf(s.quota()).byID[s.quota()]
	if e == nil || r.units().Units == 0 || moved != 0 && e.fileRecord.get(wordRefunded) >= moved {
		n.freeRefund(r)
		return
	}
	s.set(wordMoved, 0)
	e.refunds = append(e.refunds, r)
}
