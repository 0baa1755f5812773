package table

import (
	"os"
	"path/filepath"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
)

// Spent is what a node is known to have spent in one subwindow of a bucket. Amounts are in milliunits.
type Spent struct {
	ID     rule.BucketID
	Tenant rule.Tenant
	Span   rule.Span
	Alg    rule.Algorithm
	Limit  int64 // in units; 0 if it is unknown
	Burst  int64 // in units; 0 for a window
	N      int64 // the number of the subwindow; 0 for a token bucket
	Used   int64 // what the node has admitted; 0 for a token bucket
	Net    int64 // what that and its loans have taken of its share, or what its share of a token bucket lacks
	// Reported is true if the counts are from the node's updates. Those include what it has inherited from removed nodes.
	Reported bool
}

// Rule returns the bucket's rule.
func (s *Spent) Rule() rule.Rule {
	return rule.Rule{Limit: s.Limit, Window: s.Span.Window(), Algorithm: s.Alg, Burst: s.Burst}
}

// SpentIn adds up records, with one element for each subwindow. It leaves out overflow buckets and grants.
func SpentIn(records []Record) (list []Spent) {
	type key struct {
		id rule.BucketID
		n  int64
	}
	at := map[key]int{}
	add := func(r *Record, n, used, net int64) {
		i, ok := at[key{r.ID, n}]
		if !ok {
			i = len(list)
			at[key{r.ID, n}] = i
			list = append(list, Spent{ID: r.ID, Span: r.Span, Alg: r.Alg, N: n})
		}
		list[i].Used += used
		list[i].Net += net
	}
	for i := range records {
		r := &records[i]
		switch {
		case r.Overflow || r.Lane.IsGrant():
		case r.Sliding:
			for k, digit := range r.Digits {
				amount := int64(digit) << (8 * (r.Lane & 7)) * rule.Unit
				switch n := r.N + int64(k); {
				case digit == 0:
				case r.Lane>>3 == CountUsed:
					add(r, n, amount, amount)
				case r.Lane>>3 == CountLent:
					add(r, n, 0, amount)
				default:
					add(r, n, 0, -amount)
				}
			}
		case r.Alg == rule.FixedWindow:
			add(r, r.N, r.Ceiling-r.Given, r.Ceiling-r.Received)
		}
	}
	for i := range list {
		list[i].Used = rule.FloorToUnit(list[i].Used)
		list[i].Net = rule.CeilUnits(max(list[i].Net, 0)) * rule.Unit
	}
	return list
}

// Salvage returns what the records in words show, although they may be from another boot or partly damaged. The result complete
// is true if they are from the given boot, and none is missing.
func Salvage(words []uint64, boot string) (list []Spent, complete bool) {
	if !validHeader(words) {
		return nil, false
	}
	r := &RecordFile{Words: words}
	complete = r.ofBoot(boot) && words[wordLost] == 0
	var records []Record
	for i := range int32(words[WordUsed]) {
		if r.slot(i)[0] == 0 {
			continue
		}
		more, ok := r.appendSlot(records, i)
		if ok {
			records = more
		}
		complete = complete && ok
	}
	return SpentIn(records), complete
}

// SalvageFile is [Salvage] for the records file in dir. A missing file shows nothing.
func SalvageFile(dir, boot string) (list []Spent, complete bool, err error) {
	err = withRecords(dir, func(words []uint64) { list, complete = Salvage(words, boot) })
	return list, complete, err
}

// SalvageOtherBoot is like [SalvageFile], but returns nothing if the file is from the given boot.
func SalvageOtherBoot(dir, boot string) (list []Spent, err error) {
	err = withRecords(dir, func(words []uint64) {
		if validHeader(words) && !(&RecordFile{Words: words}).ofBoot(boot) {
			list, _ = Salvage(words, boot)
		}
	})
	return list, err
}

// withRecords calls read with the content of the records file in dir, if it exists.
func withRecords(dir string, read func(words []uint64)) error {
	words, unmap, err := mapped.Map(filepath.Join(dir, RecordsName), -1, mapped.RecordBytes(0))
	if os.IsNotExist(err) {
		return nil
	}
	if err != nil {
		return err
	}
	read(words)
	return unmap()
}
