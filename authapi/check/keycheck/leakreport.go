package keycheck

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"sluice/authapi/web"
)

// maxLeakBytes bounds one entry of a report, which is held in memory.
const maxLeakBytes = 1 << 20

var errLeakTooLarge = web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "an entry of the report is longer than 1 MiB")

// leak has the fields of a match in GitHub's secret scanning that Sluice uses.
type leak struct {
	Token  string `json:"token"`
	URL    string `json:"url"`
	Source string `json:"source"`
}

// leakReader reads a report as a stream. It ignores unknown fields, and skips entries without a token, because the operator has no
// control over the sender.
type leakReader struct {
	body    io.Reader
	left    int   // bytes that the current entry may still have
	failure error // why the body ended early
	json    *json.Decoder

	each    func(leak) error
	entries int
	mistake error // about the first entry that was skipped
}

// readLeaks calls each for the entries of {"leaks": […]}, or of the bare array that GitHub sends. If it returns an error, it has
// called each for all entries that it could read.
func readLeaks(body io.Reader, each func(leak) error) error {
	r := &leakReader{body: body, left: maxLeakBytes, each: each}
	text := bufio.NewReader(r)
	if head, err := text.Peek(3); err == nil && len(web.TrimBOM(head)) == 0 {
		_, _ = text.Discard(len(head)) // cannot fail after Peek
	}
	r.json = json.NewDecoder(text)
	switch err := r.report(); {
	case err != nil:
		return err
	case r.mistake != nil:
		return r.mistake
	case r.entries == 0:
		return web.Invalid("leaks", "must have at least one entry")
	}
	return nil
}

// Read reads from the body, up to the bound of one entry.
func (r *leakReader) Read(p []byte) (n int, err error) {
	if r.failure == nil && r.left <= 0 {
		r.failure = errLeakTooLarge
	}
	if r.failure != nil {
		return 0, r.failure
	}
	n, err = r.body.Read(p[:min(len(p), r.left)])
	if r.left -= n; err != io.EOF {
		r.failure = err
	}
	return n, err
}

// broken returns the error for a report whose JSON cannot be read any further.
func (r *leakReader) broken() error {
	if r.failure != nil {
		return r.failure
	}
	return web.InvalidJSON(fmt.Sprintf(`the body is not a list of leaks or {"leaks": […]} in valid JSON; %d entries could be read`, r.entries))
}

func (r *leakReader) report() error {
	first, err := r.json.Token()
	switch {
	case err == nil && first == json.Delim('['):
		err = r.list()
	case err == nil && first == json.Delim('{'):
		err = r.object()
	default:
		err = r.broken()
	}
	if err != nil {
		return err
	}
	if _, err := r.json.Token(); err != io.EOF {
		return r.broken()
	}
	return nil
}

// object reads what follows the opening brace of a report.
func (r *leakReader) object() error {
	for r.json.More() {
		name, err := r.json.Token()
		if err != nil {
			return r.broken()
		}
		if name != "leaks" {
			if r.json.Decode(new(json.RawMessage)) != nil {
				return r.broken()
			}
			continue
		}
		if open, err := r.json.Token(); err != nil || open != json.Delim('[') {
			return r.broken()
		}
		if err := r.list(); err != nil {
			return err
		}
	}
	return r.end()
}

// list reads what follows the opening bracket of the entries.
func (r *leakReader) list() error {
	for ; r.json.More(); r.entries++ {
		var l leak
		err := r.json.Decode(&l)
		if _, wrongType := errors.AsType[*json.UnmarshalTypeError](err); err != nil && !wrongType { // the other fields are filled in
			return r.broken()
		}
		r.left = maxLeakBytes
		if l.Token == "" && r.mistake == nil {
			r.mistake = web.Invalid(fmt.Sprintf("leaks[%d].token", r.entries), "is required: the key that was found; the other entries were handled")
		}
		if err := r.each(l); err != nil {
			return err
		}
	}
	return r.end()
}

// end reads a closing bracket or brace.
func (r *leakReader) end() error {
	if _, err := r.json.Token(); err != nil {
		return r.broken()
	}
	return nil
}
