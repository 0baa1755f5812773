package callers

import (
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// MaxReportBytes bounds an encoded Report. A customer with one key and one quota takes about 150 bytes.
const MaxReportBytes = 3 << 20

// Report is a copy of a table, for other nodes and for the next start. It has no names and no secrets.
type Report struct{ rows []row }

// row is one customer. Keys are on the wire and on disk, also those of the types below it: never reuse a number.
type row struct {
	Customer    uint32       `cbor:"1,keyasint"`
	Passed      uint32       `cbor:"2,keyasint"`
	Latest      history      `cbor:"3,keyasint,omitzero"` // only the node's own requests
	Credentials []credential `cbor:"4,keyasint"`
}

// The options are valid.
var decoding, _ = cbor.DecOptions{MaxArrayElements: buckets * ways}.DecMode()

// Empty reports whether the report has no customers.
func (r Report) Empty() bool { return len(r.rows) == 0 }

// MarshalBinary implements [encoding.BinaryMarshaler].
func (r Report) MarshalBinary() ([]byte, error) { return cbor.Marshal(r.rows) }

// UnmarshalBinary implements [encoding.BinaryUnmarshaler].
func (r *Report) UnmarshalBinary(data []byte) error {
	var rows []row
	if err := decoding.Unmarshal(data, &rows); err != nil {
		return fmt.Errorf("decode the report of callers: %w", err)
	}
	r.rows = rows
	return nil
}

// Report returns the customers who were admitted in the last hour, or have asked in the last five minutes.
func (t *Table) Report(at time.Time) (report Report) {
	now := periodOf(at)
	for i := range t.buckets {
		b := &t.buckets[i]
		b.mu.Lock()
		for j := range b.entries {
			e, customer := &b.entries[j], b.customers[j].Load()
			if customer == 0 {
				break
			}
			r := row{Customer: customer, Passed: e.passed, Latest: e.latestLocked(now)}
			if !within(admittedPeriods, r.Passed, now) && !within(activePeriods, r.Latest[0].Period, now) {
				continue
			}
			for k := range e.credentials {
				if e.credentials[k].Subject != 0 {
					r.Credentials = append(r.Credentials, e.credentials[k])
				}
			}
			report.rows = append(report.rows, r)
		}
		b.mu.Unlock()
	}
	return report
}

// Restore fills a new table from the report that this node has made before it stopped.
func (t *Table) Restore(report Report, at time.Time) { t.learn(report, true, at) }

// learn takes the admissions from a report. It takes the requests only if they are this node's own, so that none counts twice.
func (t *Table) learn(report Report, own bool, at time.Time) {
	now := periodOf(at)
	for i := range report.rows {
		r := &report.rows[i]
		if r.Customer == 0 || ahead(r.Passed, now) {
			continue
		}
		b := t.bucket(r.Customer)
		b.mu.Lock()
		if e := t.enterLocked(r.Customer, r.Passed, now); e != nil {
			for j := range r.Credentials {
				if c := &r.Credentials[j]; !ahead(periodOf(time.UnixMilli(c.Terms.At)), now) {
					t.noteLocked(r.Customer, e, c, now)
				}
			}
			if own {
				e.earlier = r.Latest
			}
		}
		b.mu.Unlock()
	}
}
