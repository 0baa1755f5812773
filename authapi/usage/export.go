package usage

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"io"
	"sync"

	"sluice/raftfsm/state"
)

const (
	exportGroups = 50_000 // summed up in one pass over the rows
	exportLines  = 500    // encoded at a time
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
	if !s.exports.Begin(q.organization) {
		return nil, state.ErrOverloaded
	}
	q.limit = exportGroups
	x := &Export{query: q, table: s.cfg.Table, release: sync.OnceFunc(func() { s.exports.End(q.organization) })}
	x.Header = map[string]string{
		"Content-Type": q.mediaType, "Cache-Control": "no-store", "X-Content-Type-Options": "nosniff",
		"X-Usage-Since": report.Since, "X-Usage-Until": report.Until,
	}
	if report.CompleteUntil != nil {
		x.Header["X-Usage-Complete-Until"] = *report.CompleteUntil
	}
	if q.mediaType == typeCSV {
		x.Header["Content-Type"] += "; charset=utf-8"
		for _, name := range q.by.names() {
			x.text.WriteString(name + ",")
		}
		x.text.WriteString("admitted,refused,failed\n")
	}
	return x, nil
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
	if err == nil || x.last {
		if err := x.Proceed(); err != nil {
			return 0, err
		}
	}
	if err != nil {
		return 0, err
	}
	return x.text.Read(p)
}

func (x *Export) encode() (err error) {
	rows := x.query.by.rows(x.groups[:min(len(x.groups), exportLines)])
	x.groups = x.groups[len(rows):]
	table, lines := csv.NewWriter(&x.text), json.NewEncoder(&x.text)
	defer table.Flush()
	for _, row := range rows {
		if x.query.mediaType == typeCSV {
			err = table.Write(row.record())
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
