package route

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/valyala/fasthttp"
	"golang.org/x/net/http/httpguts"

	"sluice/authapi/policy/param"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file reads the values that a caller chooses and a policy can count by. Spellings that an application may take for the same
// value must give the same bytes, or each spelling would bring a new limit.

// Choice names a value that a caller chooses: "host", "header:NAME", "path:NAME", "query:NAME" or "json:PATH".
type Choice string

// The kinds of a Choice.
const (
	ChoiceHost   = "host"
	ChoiceHeader = "header"
	ChoicePath   = "path"
	ChoiceQuery  = "query"
	ChoiceJSON   = "json"
)

// Cut returns the parts before and after the colon.
func (c Choice) Cut() (kind, name string) {
	kind, name, _ = strings.Cut(string(c), ":")
	return kind, name
}

// Known reports whether c begins with one of the kinds. [Choice.Check] looks at the rest.
func (c Choice) Known() bool {
	kind, _ := c.Cut()
	return kind == ChoiceHost || kind == ChoiceHeader || kind == ChoicePath || c.IsParameter()
}

// IsParameter reports whether c names a value in the query or in the body.
func (c Choice) IsParameter() bool {
	kind, _ := c.Cut()
	return kind == ChoiceQuery || kind == ChoiceJSON
}

// InBody reports whether c names a value in the body.
func (c Choice) InBody() bool { return strings.HasPrefix(string(c), ChoiceJSON+":") }

// These take megabytes to compile, so a program that checks no such name leaves them alone.
var (
	queryName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[^\s\pC&=;#%+]{1,128}$`) })
	// A name in a path may not look like an index or a pattern of JSONPath, which would silently match nothing.
	jsonPath = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^` + jsonName + `(\.` + jsonName + `){0,15}$`) })
)

const jsonName = `\$?[^\s\pC\d.$*=\[\]][^\s\pC.*=\[\]]{0,63}`

// Check returns what is wrong with a Choice of a known kind.
func (c Choice) Check() error {
	switch kind, name := c.Cut(); {
	case kind == ChoiceHost && c != ChoiceHost:
		return fmt.Errorf(`want "host" without a name, not %.80q: to select a host, give a route that host and list it in routes`, c)
	case kind == ChoiceHeader && !httpguts.ValidHeaderFieldName(name):
		return fmt.Errorf(`want a header's name after the colon, as in "header:X-Tenant", not %.80q`, c)
	case kind == ChoiceHeader && strings.EqualFold(name, "host"):
		return fmt.Errorf(`want "host" instead of %q, so that all spellings of a host count together`, c)
	case kind == ChoicePath && !parameterSegment.MatchString("{"+name+"}"):
		return fmt.Errorf(`want the name of a segment after the colon, as in "path:tenant" for the path "/t/{tenant}", not %.80q`, c)
	case kind == ChoiceQuery && !queryName().MatchString(name):
		return fmt.Errorf(`want a parameter's name after the colon, as in "query:q", not %.80q`, c)
	case kind == ChoiceJSON && !jsonPath().MatchString(name):
		return fmt.Errorf(`want names with dots between them after the colon, as in "json:params.name", not %.80q: a path leads through objects only`, c)
	}
	return nil
}

// Reserved reports whether c names a header that begins with X-Auth-. Only Sluice sets those.
func (c Choice) Reserved() bool {
	kind, name := c.Cut()
	return kind == ChoiceHeader && web.HasNamePrefix([]byte(name), "x-auth-")
}

// CheckReserved returns an error if c is Reserved, and is none of the headers that issuers fill from claims.
func (c Choice) CheckReserved(claimHeaders []string) error {
	if !c.Reserved() || slices.ContainsFunc(claimHeaders, c.Reads) {
		return nil
	}
	return fmt.Errorf(`want a header that clients send or that is in an issuer's headers, not %.80q, which only Sluice sets: `+
		`name a claim for it there, or count by "key", "owner", "user" or "organization"`, c)
}

// Normal returns c in the form that all spellings of a header's name have in common.
func (c Choice) Normal() Choice {
	kind, _ := c.Cut()
	if kind != ChoiceHeader {
		return c
	}
	b := []byte(c)
	for i := len(ChoiceHeader + ":"); i < len(b); i++ {
		b[i] = web.FoldName(b[i])
	}
	return Choice(b)
}

// Reads reports whether c names this header, in any spelling.
func (c Choice) Reads(key string) bool {
	kind, name := c.Cut()
	return kind == ChoiceHeader && web.SameName([]byte(key), name)
}

// OwnHeaders are the headers with which Sluice tells an application who and where the caller is. A client's copy never reaches the
// application, so it must not be counted.
type OwnHeaders interface {
	// Has reports whether a name is one of them, in any spelling.
	Has(name string) bool
	// Append appends the value that Sluice gives such a header.
	Append(b []byte, name string) []byte
}

// Details has the parts of a request that few policies need. A Chosen is copied for every request, so it only points to them.
type Details interface {
	OwnHeaders
	// Query and Site are as in Request.
	Query() []byte
	Site() []byte
	// InBody returns the value at a path. The first call may wait for the client. Without must, a long body is not read, and is unclear.
	InBody(path string, must bool) param.Value
}

// source says who tells of a request, and so how much of it this node sees.
type source uint8

const (
	fromService source = iota // it names only a route and a method
	fromProxy
	fromClient
)

// Chosen has the parts of a request that hold its caller's choices. Its bytes are the request's. The zero value has no values.
type Chosen struct {
	Own Details // nil unless a policy is asked
	// Assumed means that the request is made up, or repeated from its record. It is taken to meet every condition.
	Assumed bool

	source           source
	host, told, path []byte // as in Request
	header           *header.Request
	joined           bool // as in Request
	// hostMatters means that host has selected the route, or goes to the upstream. Otherwise the application knows only told.
	hostMatters bool
	vague       bool // as in place
	scriptAt    int  // as in the route of the path as it came
}

// chosen returns the choices of a request whose path belongs to p.
func (q *Request) chosen(p *place) Chosen {
	c := Chosen{host: q.Host, told: q.Told, path: q.Path, header: q.Client, joined: q.Joined, vague: p.vague}
	c.source = fromClient
	if q.Described {
		c.source = fromProxy
	}
	if r := p.route; r != nil {
		c.hostMatters = r.host != "" || r.Settings.PreserveHost
		c.scriptAt = r.scriptAt
	}
	return c
}

// Choosing returns the choices of a request to r that has this value, and no other. A segment is given as it is in a URL.
func (r *CompiledRoute) Choosing(what Choice, value string) *Chosen {
	c := &Chosen{Own: onlyValue{}}
	switch kind, name := what.Cut(); {
	case value == "":
	case kind == ChoiceHost:
		c.host = []byte(value)
	case kind == ChoiceHeader:
		var sent fasthttp.RequestHeader
		sent.Set(name, value)
		c.header = new(header.Request)
		c.header.Read(&sent)
	case what.IsParameter():
		c.Own = onlyValue{name, value}
	default:
		path := strings.Replace(cmp.Or(r.withSegment(name), r).Path, "{"+name+"}", value, 1)
		c.path = []byte(strings.NewReplacer("{", "", "}", "").Replace(path))
	}
	return c
}

// onlyValue is the Details of a request that has one parameter, in its query and in its body.
type onlyValue struct{ name, text string }

func (onlyValue) Has(string) bool                  { return false }
func (onlyValue) Append(b []byte, _ string) []byte { return b }
func (onlyValue) Site() []byte                     { return nil }
func (v onlyValue) Query() []byte                  { return []byte(url.Values{v.name: {v.text}}.Encode()) }

func (v onlyValue) InBody(string, bool) param.Value {
	return param.Value{Text: []byte(v.text), Given: true}
}

// Ambiguous returns a problem if the request has more than one value for what, or one that this node cannot see. The application could
// read one value while another is counted. counted is false if the policy applies to the route of the request as it came, but not to the
// route that counts it. must is as in [Details]. The problem never quotes a value.
func (c *Chosen) Ambiguous(what Choice, counted, must bool) *web.Problem {
	detail := ""
	kind, name := what.Cut()
	needsRoute := kind == ChoicePath || !counted
	switch {
	case c.vague && needsRoute:
		detail = "the path has a broken character before a slash, so it is unclear which limit counts it: encode the path as UTF-8"
	case kind == ChoiceJSON && c.source != fromClient:
		return unseen(what, "only the gateway sees a body: send the request through it")
	case kind == ChoiceJSON:
		return c.Own.InBody(name, must).Unclear
	case kind == ChoiceQuery && c.source == fromService:
		return unseen(what, "a service's check has no URL: send the request through the gateway or a proxy")
	case kind == ChoiceQuery:
		var room [256]byte
		return param.InQuery(room[:0], c.Own.Query(), name).Unclear
	case kind == ChoiceHost:
		detail = c.hostProblem()
	case kind == ChoiceHeader && !c.isOwn(name):
		detail = c.headerProblem(name)
	}
	if detail == "" {
		return nil
	}
	return web.NewProblem(http.StatusBadRequest, "malformed_request", detail)
}

// Append appends the request's value in normal form, or nothing if the request has none. r is the route that counts the request.
// Append allocates nothing.
func (c *Chosen) Append(b []byte, what Choice, r *CompiledRoute) []byte {
	b, _ = c.value(b, what, r)
	return b
}

// value is Append that also reports whether the request has the value, which may be empty.
func (c *Chosen) value(b []byte, what Choice, r *CompiledRoute) (_ []byte, given bool) {
	start := len(b)
	switch kind, name := what.Cut(); {
	case kind == ChoiceHost:
		b = appendFolded(b, HostOnly(c.askedHost()))
	case kind == ChoicePath:
		b = r.appendSegment(b, c.path, c.scriptAt, name)
	case kind == ChoiceHeader && c.isOwn(name):
		b = c.Own.Append(b, name)
	case kind == ChoiceHeader:
		value, lines := c.headerValue(name)
		return append(b, value...), lines > 0
	case kind == ChoiceQuery:
		if v := param.InQuery(b, c.Own.Query(), name); v.Unclear == nil {
			return v.Text, v.Given
		}
	case !c.Assumed:
		v := c.Own.InBody(name, false)
		return append(b, v.Text...), v.Given
	}
	return b, len(b) > start
}

func (c *Chosen) isOwn(name string) bool { return c.Own != nil && c.Own.Has(name) }

// askedHost returns the host that the client has asked for.
func (c *Chosen) askedHost() []byte {
	if len(c.told) > 0 {
		return c.told
	}
	return c.host
}

func (c *Chosen) hostProblem() string {
	asked := c.askedHost()
	switch {
	case len(asked) == 0:
	case !oneHost(asked):
		return "the request does not name exactly one host, and a limit counts by host"
	case c.hostMatters && !bytes.EqualFold(HostOnly(asked), HostOnly(c.host)):
		// Many balancers pass on a client's X-Forwarded-Host.
		return "Host and the forwarded host differ, and a limit counts by host: a proxy must pass Host on unchanged"
	}
	return ""
}

func (c *Chosen) headerProblem(name string) string {
	value, lines := c.headerValue(name)
	switch {
	case lines > 1:
		return "the header " + name + " occurs more than once, and a limit counts by it: send it once"
	case len(value) > 0 && c.endsHere(name):
		return "Connection names the header " + name + ", and a limit counts by it: remove it from Connection"
	}
	return ""
}

// endsHere reports whether Connection names a header. The application then does not get the header (RFC 9110, section 7.6.1).
func (c *Chosen) endsHere(name string) bool {
	for _, list := range c.header.Values(header.Connection) {
		for len(list) > 0 {
			var entry []byte
			entry, list = web.NextEntry(list)
			if web.SameName(entry, name) {
				return true
			}
		}
	}
	return false
}

// headerValue returns the value of a header in any spelling of its name, and on how many lines it came.
func (c *Chosen) headerValue(name string) (value []byte, lines int) {
	if c.header == nil {
		return nil, 0
	}
	for _, line := range c.header.Lines() {
		if web.SameName(line.Name, name) {
			value = line.Value
			lines++
		}
	}
	// Envoy puts a bare comma between the lines that it joins. Clients usually write a space after a comma.
	if c.joined {
		lines += bytes.Count(value, []byte(",")) - bytes.Count(value, []byte(", "))
	}
	return value, lines
}

// HasSegment reports whether the route's path has the segment {name}, or an ancestor's path has.
func (r *CompiledRoute) HasSegment(name string) bool { return r.withSegment(name) != nil }

// appendSegment appends the segment of path that is {name} in the route. Of the readings that lead to the route, it takes the last,
// which has the fewest escapes and decorations. It folds the case, unless the application tells paths apart by it.
func (r *CompiledRoute) appendSegment(b, path []byte, scriptAt int, name string) []byte {
	r = r.withSegment(name)
	if r == nil {
		return b
	}
	position := slices.Index(r.segments, name)
	if position < scriptAt { // the script comes after the segment
		scriptAt = 0
	}
	if ordinaryPath(path) && !hidesScript(path, scriptAt) {
		return r.appendSegmentAt(b, r.withoutFrontController(path, path), position)
	}
	readings := readers.Get().(*reader)
	defer readers.Put(readings)
	readings.depth = r.depth + 1 // as in locate
	start := len(b)
	readings.each(path, func() {
		text := r.withoutFrontController(readings.text, readings.folded)
		if len(text) < len(readings.text) || r.covers(text, readings.folded, coverAll) {
			b = r.appendSegmentAt(b[:start], text, position)
		}
	})
	readings.eachWithoutScript(path, scriptAt, func(text, folded []byte) {
		if r.covers(text, folded, coverAll) {
			b = r.appendSegmentAt(b[:start], text, position)
		}
	})
	return b
}

// withoutFrontController returns a reading without frontController if the route covers the rest, and otherwise unchanged.
func (r *CompiledRoute) withoutFrontController(text, folded []byte) []byte {
	if hasFrontController(folded) && !r.namesFrontController(0) && r.covers(afterSegment(text), afterSegment(folded), coverAll) {
		return afterSegment(text)
	}
	return text
}

// appendSegmentAt appends a segment of a reading. The first has the position 0.
func (r *CompiledRoute) appendSegmentAt(b, reading []byte, position int) []byte {
	segment, _, _ := bytes.Cut(bytes.TrimPrefix(afterSegments(reading, position), []byte("/")), []byte("/"))
	if r.caseSensitive {
		return append(b, segment...)
	}
	return appendFolded(b, segment)
}
