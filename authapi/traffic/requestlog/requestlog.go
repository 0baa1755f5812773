// Package requestlog keeps a record of each request that a node has decided.
//
// Start with [Log.Add] and [Log.Find]. The records are in a fixed-size buffer, and the newest replace the oldest. Failed requests
// have their own half, so they are kept longer. The access log reads the same memory through a [Tail]. So a request does the same
// work whether the access log is on or off, and never waits for it.
//
// A record has no secret, query or body. Its callers leave out headers and bodies, and [Log.Add] cleans the rest (redact.go).
package requestlog

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"
)

// The halves of a Log.
const (
	succeeded = iota
	failed    // with a status of 400 or more, or broken off
)

// wakeEvery is after how many records of one half a Tail should read. A half holds about twenty times as many.
const wakeEvery = 1024

// Log holds the latest records of one node. It is safe for concurrent use.
type Log struct {
	halves  [2]ring
	began   int64  // Unix nanoseconds
	run     uint64 // tells this log's cursors from those of an earlier process
	filling chan struct{}

	Probes Probes // keeps some records apart
}

// New returns an empty Log of a process that starts now.
func New(now time.Time) *Log {
	l := &Log{began: now.UnixNano(), run: rand.Uint64(), filling: make(chan struct{}, 1)}
	for i := range l.halves {
		l.halves[i].init()
	}
	return l
}

// Add keeps the record of a request that has ended. It does not allocate once e has been used.
func (l *Log) Add(e *Entry) {
	half := succeeded
	if e.Status >= http.StatusBadRequest || e.Code == BrokenOff {
		half = failed
	}
	number := l.halves[half].add(e.encode())
	if number%wakeEvery == 0 {
		select {
		case l.filling <- struct{}{}:
		default:
		}
	}
}

// Filter selects the records that match all its fields that are set. Keys are on the wire between versions: never reuse a number.
type Filter struct {
	Request      string `cbor:"1,keyasint,omitempty"`
	Organization string `cbor:"2,keyasint,omitempty"`
	Key          string `cbor:"3,keyasint,omitempty"`
	User         string `cbor:"4,keyasint,omitempty"` // an id, or the subject of another issuer's token
	Owner        string `cbor:"5,keyasint,omitempty"`
	Route        string `cbor:"6,keyasint,omitempty"`
	StatusFrom   int    `cbor:"7,keyasint,omitempty"` // the lowest status
	StatusTo     int    `cbor:"8,keyasint,omitempty"` // the highest status
	// OrBrokenOff lets a record with the code BrokenOff pass StatusFrom.
	OrBrokenOff bool `cbor:"9,keyasint,omitempty"`
	// WithTerms selects only the records that have Terms.
	WithTerms bool `cbor:"10,keyasint,omitempty"`
	// Issuer is that of another issuer's token.
	Issuer string `cbor:"11,keyasint,omitempty"`
}

func (f *Filter) selects(s *stored) bool {
	anyStatus := f.OrBrokenOff && string(s.texts[textCode]) == BrokenOff
	if s.status < f.StatusFrom && !anyStatus {
		return false
	}
	if f.StatusTo != 0 && s.status > f.StatusTo {
		return false
	}
	if f.WithTerms && len(s.texts[textTerms]) == 0 {
		return false
	}
	fits := func(want string, field int) bool { return want == "" || want == string(s.texts[field]) }
	return fits(f.Request, textID) && fits(f.Organization, textOrganization) && fits(f.Key, textKey) && fits(f.User, textUser) &&
		fits(f.Owner, textOwner) && fits(f.Route, textRoute) && fits(f.Issuer, textIssuer)
}

// reads reports whether f can select a record of this half.
func (f *Filter) reads(half int) bool {
	return half == failed || f.StatusFrom < http.StatusBadRequest
}

// Page is what Find returns. Keys are on the wire between versions: never reuse a number.
type Page struct {
	Records []Record `cbor:"1,keyasint,omitempty"` // the newest first, and without Node
	// Cursor makes the next Find return only records that are added later.
	Cursor string `cbor:"2,keyasint,omitempty"`
	// Since is the time from which the log has every record that the filter selects, in Unix milliseconds.
	Since int64 `cbor:"3,keyasint,omitempty"`
	// Missed means that records after the given cursor may be missing: they were replaced already, or there were too many.
	Missed bool `cbor:"4,keyasint,omitempty"`
}

const cursorFormat = "%x.%x.%x"

// position returns the number of the last record of each half that a cursor covers. The cursor of another process covers none.
func (l *Log) position(cursor string) (after [2]uint64) {
	var run uint64
	_, err := fmt.Sscanf(cursor, cursorFormat, &run, &after[succeeded], &after[failed])
	if err != nil || run != l.run {
		return [2]uint64{}
	}
	return after
}

// Find returns the newest records that f selects, at most limit. If cursor is that of an earlier Page, it returns only records that
// were added after that Page.
func (l *Log) Find(f Filter, cursor string, limit int) Page {
	after, since := l.position(cursor), l.began
	found := newest{limit: max(limit, 0)}
	var buffer []byte
	var s stored
	var lost uint64
	for half := range l.halves {
		if !f.reads(half) {
			after[half] = l.halves[half].last.Load()
			continue
		}
		result := l.halves[half].scan(after[half], &buffer, func(record []byte) {
			s.decode(record)
			if f.selects(&s) {
				found.add(record)
			}
		})
		after[half], since, lost = result.last, max(since, result.forgottenAt), lost+result.lost
	}
	incomplete := lost > 0 || found.seen > len(found.records)
	page := Page{
		Cursor: fmt.Sprintf(cursorFormat, l.run, after[succeeded], after[failed]),
		Since:  time.Unix(0, since).UnixMilli(),
		Missed: incomplete && cursor != "",
	}
	for _, record := range slices.Backward(found.records) {
		s.decode(record)
		page.Records = append(page.Records, s.record())
	}
	return page
}

// newest keeps copies of the newest encoded records that it has seen, the oldest first.
type newest struct {
	limit, seen int
	records     [][]byte
}

func (n *newest) add(record []byte) {
	n.seen++
	at, _ := slices.BinarySearchFunc(n.records, record, byEnd)
	switch {
	case len(n.records) < n.limit:
		n.records = slices.Insert(n.records, at, slices.Clone(record))
	case at > 0: // it takes the memory of the oldest
		reused := append(n.records[0][:0], record...)
		copy(n.records, n.records[1:at])
		n.records[at-1] = reused
	}
}
