package edge

import (
	"bytes"
	"errors"
	"io"
	"time"

	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// Report is the body of a request to a [LayerReports] route. It can have any length: each web.MaxBody bytes cost one unit of the
// address's limit for documents. The first unit's bytes can be read even if the limit is used up.
type Report struct {
	call    *Call
	body    io.Reader
	read    int   // bytes
	units   int   // that the handler may use
	refused error // why there are no more units
}

// OpenReport spends the first unit and returns the body.
func (c *Call) OpenReport() *Report {
	r := &Report{call: c, body: c.HTTP.Request.BodyStream(), units: 1}
	if r.body == nil {
		r.body = bytes.NewReader(c.HTTP.Request.Body())
	}
	c.response.closeAfter = true // until the body has been read to its end
	r.refused = r.take()
	return r
}

func (r *Report) take() error {
	err := r.call.takeDocument()
	for errors.Is(err, policy.ErrMoved) { // the request cannot start again, because its body has been read
		r.call.Settings = r.call.edge.Live()
		err = r.call.takeDocument()
	}
	return err
}

// Refused returns the error of the limit, or nil if it has refused nothing.
func (r *Report) Refused() error { return r.refused }

// Need spends until the request has paid this many units in all. It returns the error of the limit if that is not possible.
func (r *Report) Need(units int) error {
	for r.units < units {
		if r.refused == nil {
			r.refused = r.take()
		}
		if r.refused != nil {
			return r.refused
		}
		r.units++
		// Each unit has the time of a whole request. Otherwise a long report on a slow line would lose its end.
		_ = r.call.HTTP.SetReadDeadline(time.Now().Add(r.call.edge.cfg.HTTP.ReadTimeout))
	}
	return nil
}

// Read implements io.Reader. Its errors are io.EOF, those of the limit, and a *web.Problem.
func (r *Report) Read(p []byte) (int, error) {
	if err := r.Need(r.read/web.MaxBody + 1); err != nil {
		return 0, err
	}
	n, err := r.body.Read(p[:min(len(p), web.MaxBody-r.read%web.MaxBody)])
	r.read += n
	switch {
	case errors.Is(err, io.EOF):
		r.call.response.closeAfter = false
	case err != nil:
		err = brokenBody(err)
	}
	return n, err
}
