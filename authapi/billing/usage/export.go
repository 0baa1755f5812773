package usage

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"slices"
	"sync"

	"sluice/raftfsm/state"
)

const (
	exportGroups = 50_000 // summed up in one pass over the rows
	exportLines  = 500    // encoded at a time
	headerGaps   = 16
)

// Export is all rows of a report, as CSV or NDJSON. It is not safe for concurrent use.
type Export struct {
	// Header holds the headers of the answer.
	Header map[string]string
	// Proceed is called before each piece is handed out. Its error breaks the export off. The caller must set it.
	Proceed func() error

	query   query
	table   Table
	groups  []Group
	text    bytes.Buffer
	last    bool // no groups follow these
	release func()
}

func (s *Service) newExport(q query, report *Report) (*Export, error) {
	gaps, err := json.Marshal(fewGaps(report.Gaps))
	if err != nil {
		return nil, err
	}
	if !s.exports.Begin(q.tenant) {
		return nil, state.ErrOverloaded
	}
	q.limit = exportGroups
	x := &Export{query: q, table: s.cfg.Table, release: sync.OnceFunc(func() { s.exports.End(q.tenant) })}
	x.Header = map[string]string{
		"Content-Type": q.mediaType, "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff",
		"X-Usage-Since": report.Since, "X-Usage-Until": report.Until, "X-Usage-Time-Zone": report.TimeZone, "X-Usage-Gaps": string(gaps),
	}
	if report.CompleteUntil != nil {
		x.Header["X-Usage-Complete-Until"] = *report.CompleteUntil
	}
	if q.mediaType == typeCSV {
		x.Header["Content-Type"] += "; charset=utf-8"
		x.text.WriteString(q.csvHeader())
	}
	return x, nil
}

// fewGaps returns sorted gaps for a header. If they are too many for a proxy's buffer, it joins those of each reason.
func fewGaps(gaps []Gap) (joined []Gap) {
	if len(gaps) <= headerGaps {
		return gaps
	}
	for _, g := range gaps {
		if i := slices.IndexFunc(joined, func(j Gap) bool { return j.Reason == g.Reason }); i >= 0 {
			joined[i].Until = max(joined[i].Until, g.Until)
		} else {
			joined = append(joined, g)
		}
	}
	return joined
}

// Read implements io.Reader.
func (x *Export) Read(p []byte) (n int, err error) {
	for x.text.Len() == 0 && err == nil {
		switch {
		case len(x.groups) > 0:
			err = x.encode()
		case x.last:
			x.release() // before the client sees the end, and asks again
			err = io.EOF
		default:
			x.groups, x.query.after, err = x.query.page(context.Background(), x.table)
			x.last = x.query.after == ""
		}
	}
	if err == nil || x.last { // also before the end, which tells the client that the export is whole
		if err := x.Proceed(); err != nil {
			return 0, err
		}
	}
	if err != nil {
		return 0, err
	}
	return x.text.Read(p)
}

// encode moves the next groups into x.text.
func (x *Export) encode() (err error) {
	rows := x.query.by.rows(x.groups[:min(len(x.groups), exportLines)], x.query.zone)
	x.groups = x.groups[len(rows):]
	lines := json.NewEncoder(&x.text)
	for _, row := range rows {
		if x.query.mediaType == typeCSV {
			x.text.Write(row.appendCSV(x.text.AvailableBuffer()))
		} else {
			err = lines.Encode(row)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Close implements io.Closer. It is idempotent.
func (x *Export) Close() error {
	x.release()
	return nil
}
