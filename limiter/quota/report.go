package quota

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
)

// A node may have millions of buckets, so its report is stored in pages. The bucket's ID selects the page. A page is a series of
// groups:
//
//	group  bucket ID (16) · list · length of the counts in bytes · counts
//	count  part · used · lent
//
// The numbers are varints. List 0 has the node's own counts, and the next lists have the counts inherited from leavers.

const (
	pageCount = 4096
	// debtList is the list of debts. A debt is one count: Part is when it was reported, and Used is what is owed.
	debtList = -1
	// maxReport is the size in bytes above which a report continues in another entry of the log.
	maxReport = 32 << 10
)

// pageOf returns a bucket's page. All buckets of a page have the same overflow buckets.
func pageOf(id *rule.BucketID) int { return rule.ShardOf(id)<<6 | int(id[14]&63) }

// Count is what a node's ledger has counted for a bucket in one part.
type Count struct {
	Part, Used int64
	// Lent is what the node has given to other nodes, less what it has received. It can be negative.
	Lent int64
}

// Report is one message of a node's report of its ledger.
type Report struct {
	// Incarnation and Number order the messages. After a restart, the node begins again at the number 0.
	Incarnation uint64  `cbor:"1,keyasint"`
	Number      int     `cbor:"2,keyasint,omitempty"`
	Pieces      []Piece `cbor:"3,keyasint,omitempty"`
	// Last marks the last message, and only that one has the following fields. Leavers are the other nodes whose counts the report
	// includes. Unknown is as in Source. CountsUntil and DebtsUntil are as in Upgrade.
	Last        bool     `cbor:"4,keyasint,omitempty"`
	Leavers     []string `cbor:"5,keyasint,omitempty"`
	Unknown     int64    `cbor:"6,keyasint,omitempty"`
	CountsUntil int64    `cbor:"7,keyasint,omitempty"`
	DebtsUntil  int64    `cbor:"8,keyasint,omitempty"`
	// LeaversUnknown is like Unknown, but only for the Leavers. Unknown applies to them too, because the node has spent their shares.
	LeaversUnknown int64 `cbor:"9,keyasint,omitempty"`
}

// Piece holds groups that are appended to a page.
type Piece struct {
	Page int    `cbor:"1,keyasint"`
	Data []byte `cbor:"2,keyasint"`
}

// ReportBuilder collects a ledger's counts. The zero value is empty.
type ReportBuilder struct {
	pages                   [pageCount][][]byte // each in pieces of about maxReport bytes
	countsUntil, debtsUntil int64
}

// Add adds the counts of a bucket, the oldest first. The parameter overflow is true if it is an overflow bucket.
func (b *ReportBuilder) Add(list int, id rule.BucketID, overflow bool, g rule.Grid, counts []Count) {
	b.countsUntil = max(b.countsUntil, g.End(g.Last(counts[len(counts)-1].Part)))
	if !overflow {
		b.put(pageOf(&id), list, id, counts)
		return
	}
	for member := id; member[14] < 64; member[14]++ { // an overflow bucket goes into the pages of all buckets that it stands for
		if rule.OverflowID(&member, g.Span, rule.Algorithm(id[1])) == id {
			b.put(pageOf(&member), list, id, counts)
		}
	}
}

// AddDebt adds a debt of c.Cost units, as it stands at the Unix millisecond ms.
func (b *ReportBuilder) AddDebt(c *rule.Charge, ms int64) {
	g := rule.GridOf(&c.Rule)
	// Each window pays one limit of the debt. Three more windows are a margin.
	windows := min(c.Cost/max(c.Rule.Limit, 1), longestWindow/g.Length()) + 3
	b.debtsUntil = max(b.debtsUntil, ms+windows*g.Length())
	b.put(pageOf(&c.Bucket), debtList, c.Bucket, []Count{{Part: g.At(ms), Used: c.Cost}})
}

// put appends one group to a page.
func (b *ReportBuilder) put(page, list int, id rule.BucketID, counts []Count) {
	body := make([]byte, 0, 128)
	for _, c := range counts {
		body = binary.AppendVarint(body, c.Part)
		body = binary.AppendVarint(body, c.Used)
		body = binary.AppendVarint(body, c.Lent)
	}
	n := len(b.pages[page])
	if n == 0 || len(b.pages[page][n-1]) >= maxReport/2 {
		b.pages[page] = append(b.pages[page], nil)
	}
	piece := &b.pages[page][len(b.pages[page])-1]
	*piece = append(*piece, id[:]...)
	*piece = binary.AppendVarint(*piece, int64(list))
	*piece = binary.AppendVarint(*piece, int64(len(body)))
	*piece = append(*piece, body...)
}

// Reports returns the messages of the report, which the node must commit in this order.
func (b *ReportBuilder) Reports(incarnation uint64, leavers []string, unknown int64) []Report {
	const pieceOverhead = 16 // bytes, at most, for a Piece's encoding
	list := []Report{{Incarnation: incarnation}}
	size := 0 // of the last message
	for page := range b.pages {
		for _, data := range b.pages[page] {
			pieceSize := len(data) + pieceOverhead
			if size+pieceSize > maxReport {
				list = append(list, Report{Incarnation: incarnation, Number: len(list)})
				size = 0
			}
			last := &list[len(list)-1]
			last.Pieces = append(last.Pieces, Piece{page, data})
			size += pieceSize
		}
	}
	last := &list[len(list)-1]
	last.Last = true
	last.Leavers = leavers
	last.Unknown = unknown
	last.CountsUntil = b.countsUntil
	last.DebtsUntil = b.debtsUntil
	return list
}

// walk calls visit for each count of the bucket id in data, and reports whether data is well-formed. If id is nil, it only checks.
func walk(data []byte, id *rule.BucketID, visit func(list int64, c Count)) (ok bool) {
	ok = true
	// number takes a varint from the front of *b. It clears ok if there is none, or if sums of such numbers could overflow.
	number := func(b *[]byte) int64 {
		x, n := binary.Varint(*b)
		if n <= 0 || x < -MaxUnits || x > MaxUnits {
			ok = false
		}
		*b = (*b)[max(n, 0):]
		return x
	}
	for ok && len(data) > 0 {
		if len(data) < len(rule.BucketID{}) {
			return false
		}
		bucket := rule.BucketID(data)
		data = data[len(bucket):]
		list := number(&data)
		size := number(&data)
		if !ok || size < 0 || size > int64(len(data)) {
			return false
		}
		body := data[:size]
		data = data[size:]
		if id != nil && *id != bucket {
			continue
		}
		for ok && len(body) > 0 {
			c := Count{Part: number(&body), Used: number(&body), Lent: number(&body)}
			if ok && id != nil {
				visit(list, c)
			}
		}
	}
	return ok
}

// countsOf returns a bucket's counts and debts in a page. If a list lacks the bucket, the bucket may have been counted in its overflow
// bucket, so it gets those counts.
func countsOf(page []byte, id, overflow rule.BucketID) (counts, debts []Count) {
	var lists []int64 // those that have the bucket itself
	walk(page, &id, func(list int64, c Count) {
		if list == debtList {
			debts = append(debts, c)
			return
		}
		counts = append(counts, c)
		lists = append(lists, list)
	})
	walk(page, &overflow, func(list int64, c Count) {
		if !slices.Contains(lists, list) {
			counts = append(counts, c)
		}
	})
	return counts, debts
}
