package callers

import "sync/atomic"

// index finds the customer of a fingerprint without a lock. The low bits of a fingerprint select a row. A word there has the high half
// of the fingerprint, and then the customer. A full table has one fingerprint for each row, so a row is hardly ever full.
type index [buckets * ways * maxCredentials][8]atomic.Uint64

func (x *index) row(fingerprint uint64) []atomic.Uint64 { return x[fingerprint%uint64(len(x))][:] }

func indexWord(fingerprint uint64, customer uint32) uint64 {
	return fingerprint>>32<<32 | uint64(customer)
}

// find returns 0 for an unknown fingerprint.
func (x *index) find(fingerprint uint64) (customer uint32) {
	row := x.row(fingerprint)
	for i := range row {
		if word := row[i].Load(); word>>32 == fingerprint>>32 {
			return uint32(word)
		}
	}
	return 0
}

func (x *index) add(fingerprint uint64, customer uint32) {
	x.remove(fingerprint, x.find(fingerprint)) // a key can move to another owner
	x.replace(fingerprint, 0, indexWord(fingerprint, customer))
}

func (x *index) remove(fingerprint uint64, customer uint32) {
	x.replace(fingerprint, indexWord(fingerprint, customer), 0)
}

func (x *index) replace(fingerprint, old, word uint64) {
	row := x.row(fingerprint)
	for i := range row {
		if row[i].CompareAndSwap(old, word) {
			return
		}
	}
}
