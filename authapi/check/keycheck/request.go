package keycheck

import (
	"fmt"
	"net/netip"
	"sync"
	"unicode/utf8"
	"unique"

	"sluice/authapi/edge"
	"sluice/authapi/web"
)

// sent holds the fields of a Request.
type sent struct {
	raw       []byte // the credential; nil if it is absent. It may point into the body, so whoever keeps it must copy it
	scope     string
	ip        netip.Addr // zero if it is absent or malformed
	badIP     bool       // the ip is malformed
	ipIsProxy bool
	cost      int64
	dryRun    bool
	hasCost   bool
	// An empty scope or route is a mistake. It must not switch a check off.
	hasScope, hasRoute bool
	// route and method are nil if they are absent or empty. They may point into the body.
	route, method []byte
	tag           string
	hold, ttl     *int64 // only decode reads them: a hold costs two writes anyway
}

// setIP parses the field ip. An empty text counts as absent, and a zone is dropped.
func (q *sent) setIP(text []byte) {
	addr, ok := web.ParseAddr(text)
	if !ok && len(text) > 0 {
		q.badIP = addr.UnmarshalText(text) != nil // it may have a zone
	}
	q.ip = addr.Unmap().WithZone("")
}

func (r *Request) sent() sent {
	q := sent{ipIsProxy: r.IPIsProxy, dryRun: r.DryRun, tag: r.Tag, hold: r.Hold, ttl: r.TTLSeconds}
	q.method = append(q.method, r.Method...)
	if r.Scope != nil {
		q.scope, q.hasScope = *r.Scope, true
	}
	if r.Route != nil {
		q.route, q.hasRoute = append(q.route, *r.Route...), true
	}
	q.setIP([]byte(r.IP))
	if r.Credential != nil {
		q.raw = []byte(*r.Credential)
	}
	if r.Cost != nil {
		q.cost, q.hasCost = *r.Cost, true
	}
	return q
}

// exchange is the memory of one call.
type exchange struct {
	// gathered and mayWait are as from [edge.Call.Gathered], in a batch.
	gathered, mayWait bool

	web.Scanner
	checks        []check
	streamed, out []byte
}

var exchanges = sync.Pool{New: func() any { return new(exchange) }}

func (x *exchange) release() {
	clear(x.checks)
	x.Body, x.checks, x.out = nil, x.checks[:0], x.out[:0]
	if cap(x.out) <= web.MaxBody { // an answer with much metadata can have megabytes
		exchanges.Put(x)
	}
}

// read reads the body into x.checks, which then has at least one element.
func (x *exchange) read(c *edge.Call, many bool) error {
	body, err := c.ReadBody(x.streamed[:0])
	if err != nil {
		return err
	}
	if c.HTTP.Request.BodyStream() != nil {
		x.streamed = body
	}
	if err := c.CheckBodyHeaders(); err != nil || x.scan(body, many) {
		return err
	}
	return x.decode(body, many)
}

// decode reads any body. It alone defines what is valid, and words the errors.
func (x *exchange) decode(body []byte, many bool) error {
	var all struct {
		Checks []Request `json:"checks"`
	}
	var into any = &all
	if !many {
		all.Checks = make([]Request, 1)
		into = &all.Checks[0]
	}
	if err := web.DecodeJSON(body, into); err != nil {
		return err
	}
	if len(all.Checks) == 0 || len(all.Checks) > maxChecks {
		return web.Invalid("checks", fmt.Sprintf("must have 1 to %d entries", maxChecks))
	}
	x.checks = x.checks[:0]
	for i := range all.Checks {
		x.checks = append(x.checks, check{sent: all.Checks[i].sent()})
	}
	return nil
}

// scan reads a usual body without allocating, and reports whether it could.
func (x *exchange) scan(body []byte, many bool) (ok bool) {
	x.Scanner = web.Scanner{Body: body, Text: x.Text[:0]}
	if many {
		ok = x.Token('{') && x.Word(`"checks"`) && x.Token(':') && x.List('[', ']', x.scanCheck) && x.Token('}')
	} else {
		ok = x.scanCheck()
	}
	return ok && x.At == len(body) && len(x.checks) > 0 && utf8.Valid(body)
}

func (x *exchange) scanCheck() bool {
	if len(x.checks) == maxChecks {
		return false
	}
	x.checks = append(x.checks, check{})
	seen := 0
	return x.List('{', '}', func() bool {
		name, ok := x.Quoted()
		if !ok || !x.Token(':') {
			return false
		}
		bit, ok := x.scanField(&x.checks[len(x.checks)-1].sent, name)
		twice := seen&bit != 0
		seen |= bit
		return ok && !twice
	})
}

// scanField reads the value of a field, and returns a bit that stands for the field.
func (x *exchange) scanField(q *sent, name []byte) (bit int, ok bool) {
	switch string(name) {
	case "credential":
		q.raw, ok = x.Quoted()
		return 1, ok
	case "scope":
		q.hasScope = !x.Word("null")
		return 2, !q.hasScope || x.scanInterned(&q.scope)
	case "ip":
		return 4, x.Word("null") || x.scanIP(q)
	case "cost":
		q.hasCost = !x.Word("null")
		return 8, !q.hasCost || x.scanNumber(&q.cost)
	case "dry_run":
		return 16, x.scanBool(&q.dryRun)
	case "route":
		q.hasRoute = !x.Word("null")
		return 32, !q.hasRoute || x.scanBytes(&q.route)
	case "method":
		return 64, x.Word("null") || x.scanBytes(&q.method)
	case "tag":
		return 128, x.Word("null") || x.scanInterned(&q.tag)
	case "ip_is_proxy":
		return 256, x.scanBool(&q.ipIsProxy)
	}
	return 0, false
}

// scanInterned interns a text. A service sends the same few scopes and tags again and again, so that saves a copy for each request.
func (x *exchange) scanInterned(to *string) bool {
	text, ok := x.Quoted()
	*to = unique.Make(string(text)).Value()
	return ok
}

func (x *exchange) scanBool(to *bool) bool {
	*to = x.Word("true")
	return *to || x.Word("false") || x.Word("null")
}

func (x *exchange) scanBytes(to *[]byte) bool {
	text, ok := x.Quoted()
	if len(text) > 0 {
		*to = text
	}
	return ok
}

func (x *exchange) scanIP(q *sent) bool {
	text, ok := x.Quoted()
	q.setIP(text)
	return ok
}

func (x *exchange) scanNumber(to *int64) bool {
	if x.At == len(x.Body) || !web.IsDigit(x.Body[x.At]) {
		return false
	}
	n, whole, _ := x.Whole()
	*to = n
	return whole
}
