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

// units returns the part of the advance, and the refunded units as a positive number.
func (r refund) units() quota.Units {
	return quota.Units{Part: r.get(wordRefundPart), Units: r.get(wordRefunded)}
}

// takesRefunds reports whether the allowance's total can take a refund for a part.
func (e *entry) takesRefunds(part int64) bool {
	allowanceStays := e.mine.ID != 0 && !e.closing // otherwise the refund would be lost with the allowance
	// An item names one part for all unreported refunds. A refund for another part would go to the wrong window.
	onePart := e.refunded == e.mine.Refunded || part == e.fileRecord.get(wordRefundPart)
	// A refund waits for the carry, which may include its advance.
	return allowanceStays && onePart && e.carry == 0
}

// addRefund adds a refund to the allowance's total. takesRefunds must be true.
func (e *entry) addRefund(u quota.Units) {
	e.fileRecord.set(wordRefundPart, u.Part) // first, so that a crash cannot leave the refund with the previous part
	e.setRefunded(e.refunded + u.Units)
}

// setRefunded sets the total refunded, in the file too.
func (e *entry) setRefunded(total int64) {
	e.refunded = min(total, quota.MaxUnits)
	e.fileRecord.set(wordRefunded, e.refunded)
}

// refund adds a refund to the allowance's total, or lets it wait until the total can take it. Either way the refund is
// in the file, so that a crash does not leave the customer billed for the whole advance.
func (n *Node) refund(e *entry, u quota.Units) {
	if len(e.refunds) == 0 && e.takesRefunds(u.Part) {
		e.addRefund(u)
		return
	}
	i := slices.IndexFunc(e.refunds, func(r refund) bool {
		return r.units().Part == u.Part && r.words[wordSince] == e.record.Since
	})
	if i < 0 {
		i = len(e.refunds)
		e.refunds = append(e.refunds, n.newRefund(e, u.Part))
	}
	waiting := e.refunds[i]
	waiting.set(wordRefunded, min(waiting.units().Units+u.Units, quota.MaxUnits))
}

// newRefund returns a waiting refund of 0 units.
func (n *Node) newRefund(e *entry, part int64) refund {
	n.tenants.mu.Lock()
	defer n.tenants.mu.Unlock()
	s, err := n.takeFileRecord()
	if err != nil {
		s = NewPage(1).fileRecords()[0] // from plain memory, the refund still reaches the log unless the process ends
	}
	s.assign(e.id, [RecordWords]uint64{wordAllowance: refundMark, wordRefundPart: uint64(part), wordSince: e.record.Since})
	return refund{fileRecord: s, inFile: err == nil}
}

// freeRefund frees the file record of a refund that no longer waits.
func (n *Node) freeRefund(r refund) {
	if r.inFile { // a quota that counted in plain memory would lose its charges in a crash
		n.tenants.release(r.fileRecord)
	}
}

// moveRefunds adds the waiting refunds to the allowance's total, as far as the total can take them.
func (n *Node) moveRefunds(e *entry) {
	e.refunds = slices.DeleteFunc(e.refunds, func(r refund) bool {
		u, since := r.units(), r.words[wordSince]
		renewed := since != 0 && since != e.record.Since
		switch {
		case renewed && n.Off.Keeps(quota.RefundNotAcrossReset):
			// A reset or a deletion has removed the advance from the record. The refund would erase what later requests
			// have spent, so it counts only in its period.
			n.addLate(e, u.Part, -u.Units)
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
	r := refund{fileRecord: s, inFile: true}
	e := n.shardOf(s.quota()).byID[s.quota()]
	if e == nil || r.units().Units == 0 {
		n.freeRefund(r)
		return
	}
	// The process may have ended within moveRefunds. If the total has the refund already, it must not count twice.
	totalAfterMove := s.get(wordMoved)
	if totalAfterMove != 0 && e.fileRecord.get(wordRefunded) >= totalAfterMove {
		n.freeRefund(r)
		return
	}
	s.set(wordMoved, 0) // otherwise other refunds could reach that total, and the next start would drop this one
	e.refunds = append(e.refunds, r)
}
