package route

import (
	"bytes"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"sluice/authapi/base/distinct"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// Places says where a route's requests have their credential. It is immutable. nil means X-API-Key and Authorization.
type Places struct {
	apiKey, authorization bool
	headers, parameters   []string // from "header:NAME", in lower case, and from "query:NAME"
	schemes               []string // from "basic" and "scheme:NAME", in lower case
}

const schemeBasic = "basic"

var parameterName = regexp.MustCompile(`^[A-Za-z0-9_.~$-]{1,128}$`)

// DefaultPlaces returns the places that an empty [Route.Credentials] stands for.
func DefaultPlaces() []string { return []string{"x-api-key", "authorization"} }

// nowhere is the Places of a route with NoCredentials.
var nowhere = new(Places)

// None reports whether the route reads no credential, not even among the subprotocols of a WebSocket.
func (p *Places) None() bool { return p == nowhere }

// NewPlaces checks and prepares [Route.Credentials].
func NewPlaces(list []string) (*Places, error) {
	if len(list) == 0 {
		return nil, nil
	}
	p := new(Places)
	for _, entry := range list {
		switch kind, name, named := strings.Cut(entry, ":"); {
		case strings.EqualFold(entry, "x-api-key"):
			p.apiKey = true
		case strings.EqualFold(entry, "authorization"):
			p.authorization = true
		case strings.EqualFold(entry, schemeBasic):
			p.schemes = append(p.schemes, schemeBasic)
		case named && kind == "scheme":
			if !httpguts.ValidHeaderFieldName(name) { // both are tokens
				return nil, fmt.Errorf(`want the first word of Authorization, as in "scheme:Token", not %.80q`, entry)
			}
			if strings.EqualFold(name, schemeBasic) {
				return nil, errors.New(`write "basic" for HTTP Basic`)
			}
			p.schemes = append(p.schemes, strings.ToLower(name))
		case named && kind == "header":
			if err := checkSecretHeader(name); err != nil {
				return nil, err
			}
			p.headers = append(p.headers, strings.ToLower(name))
		case named && kind == "query":
			if !parameterName.MatchString(name) || name == "_method" {
				return nil, fmt.Errorf(`want a parameter's name, as in "query:apikey", not %.80q`, entry)
			}
			p.parameters = append(p.parameters, name)
		default:
			return nil, fmt.Errorf(`want "x-api-key", "authorization", "basic", "scheme:NAME", "header:NAME" or "query:NAME", not %.80q`, entry)
		}
	}
	p.authorization = p.authorization && !slices.Contains(p.headers, "authorization") // Find reads it, also without a scheme
	return p, nil
}

// APIKey reports whether X-API-Key holds a key.
func (p *Places) APIKey() bool { return p == nil || p.apiKey }

// Authorization reports whether Authorization is always meant for Sluice. It must then hold Bearer or a listed scheme.
func (p *Places) Authorization() bool { return p == nil || p.authorization }

// IgnoresAuthorization reports whether the route reads no credential from Authorization, whatever its scheme.
func (p *Places) IgnoresAuthorization() bool { return !p.Bearer() && len(p.schemes) == 0 }

// Basic reports whether the route takes HTTP Basic.
func (p *Places) Basic() bool { return p != nil && slices.Contains(p.schemes, schemeBasic) }

// Bearer reports whether the route takes a credential after Bearer in Authorization.
func (p *Places) Bearer() bool {
	return p.Authorization() || slices.Contains(p.headers, "authorization") || slices.Contains(p.schemes, "bearer")
}

// Tokens reports whether some place can hold a token. X-API-Key holds only keys.
func (p *Places) Tokens() bool {
	return p.Authorization() || len(p.headers)+len(p.parameters)+len(p.schemes) > 0
}

// ListsScheme reports whether a value of Authorization begins with a scheme from "basic" or "scheme:NAME".
func (p *Places) ListsScheme(value []byte) bool {
	scheme, _ := p.cutScheme(value)
	return scheme != ""
}

// Shared returns what follows a scheme from "scheme:NAME", if the application may use that scheme too. Otherwise it returns nil.
func (p *Places) Shared(h *header.Request) []byte {
	if p.Authorization() || len(p.schemes) == 0 || slices.Contains(p.headers, "authorization") {
		return nil
	}
	lines := h.Values(header.Authorization)
	if len(lines) != 1 {
		return nil
	}
	scheme, rest := p.cutScheme(lines[0])
	if scheme == schemeBasic { // rest is encoded, so a key in it would go unnoticed
		return nil
	}
	return rest
}

// Repeats reports whether the route lists schemes, and Authorization has a copy of key: alone, after any scheme, or in HTTP Basic.
// The application must not get such a header. Repeats overwrites buffer.
func (p *Places) Repeats(h *header.Request, key []byte, buffer *[]byte) bool {
	if len(p.schemes) == 0 || len(key) == 0 {
		return false
	}
	for _, line := range h.Values(header.Authorization) {
		if scheme, encoded, _ := bytes.Cut(line, []byte(" ")); web.EqualFold(scheme, schemeBasic) {
			// After an error, the buffer has what came before it.
			*buffer, _ = base64.RawStdEncoding.AppendDecode((*buffer)[:0], bytes.Trim(encoded, "= "))
			line = *buffer
		}
		if bytes.Contains(line, key) {
			return true
		}
	}
	return false
}

// cutScheme splits a value of Authorization. scheme is in lower case, or "" if the route does not list it.
func (p *Places) cutScheme(value []byte) (scheme string, rest []byte) {
	if p == nil || len(p.schemes) == 0 {
		return "", nil
	}
	word := web.TrimSpace(value)
	if end := bytes.IndexAny(word, " \t"); end >= 0 {
		word, rest = word[:end], web.TrimSpace(word[end:])
	}
	for _, scheme := range p.schemes {
		if web.EqualFold(word, scheme) {
			return scheme, rest
		}
	}
	return "", nil
}

// Headers returns the names from "header:NAME", in lower case. The caller must not change them.
func (p *Places) Headers() []string {
	if p == nil {
		return nil
	}
	return p.headers
}

// AllHeaders returns the names of all headers that may hold the credential, each once.
func (p *Places) AllHeaders() (names []string) {
	if p.APIKey() {
		names = append(names, "X-Api-Key")
	}
	if p.Authorization() || len(p.schemes) > 0 {
		names = append(names, "Authorization")
	}
	for _, name := range p.Headers() {
		names = distinct.Append(names, http.CanonicalHeaderKey(name))
	}
	return names
}

// Parameters returns the names from "query:NAME". The caller must not change them.
func (p *Places) Parameters() []string {
	if p == nil {
		return nil
	}
	return p.parameters
}

// Names reports whether a request header, in any spelling, is one of Headers.
func (p *Places) Names(key []byte) bool {
	return slices.ContainsFunc(p.Headers(), func(name string) bool { return web.SameName(key, name) })
}

// Leaves reports whether a request header is X-API-Key or Authorization, and belongs to the application. That does not hold for an
// Authorization with a listed scheme: see [Places.ListsScheme].
func (p *Places) Leaves(key []byte) bool {
	return (!p.APIKey() && web.SameName(key, "x-api-key") || !p.Authorization() && web.SameName(key, "authorization")) && !p.Names(key)
}

// Sent is the result of [Places.Find].
type Sent struct {
	Value      []byte // valid as long as the request
	Bearer     bool   // the value came after that scheme
	Basic      bool   // the request has HTTP Basic, which a browser sends by itself
	NoPassword bool   // the password of HTTP Basic is empty, so the user name was read
	NotBase64  bool   // HTTP Basic could not be decoded
	differ     bool
}

func (s *Sent) add(value []byte) {
	if len(value) > 0 {
		s.differ = s.differ || s.Value != nil && subtle.ConstantTimeCompare(s.Value, value) == 0
		s.Value = value
	}
}

// addBasic adds the password of HTTP Basic (RFC 7617), or the user name if the password is empty.
func (s *Sent) addBasic(encoded []byte, buffer *[]byte) {
	pair, err := base64.RawStdEncoding.AppendDecode((*buffer)[:0], bytes.TrimRight(encoded, "="))
	*buffer = pair
	user, password, _ := bytes.Cut(pair, []byte(":"))
	s.Basic = true
	switch {
	case err != nil:
		s.NotBase64 = true
	case len(password) == 0:
		s.NoPassword = true
		s.add(user)
	default:
		s.add(password)
	}
}

// Find returns the credential after a listed scheme, in Headers and in Parameters. Equal copies count as one. HTTP Basic is decoded
// into buffer. Find allocates only to grow buffer, and for escapes in the query. shared means that Authorization is the application's.
func (p *Places) Find(h *header.Request, query []byte, shared bool, buffer *[]byte) (sent Sent, bad *web.Problem) {
	authorization := h.Values(header.Authorization)
	listed := !shared && slices.ContainsFunc(authorization, p.ListsScheme)
	if listed {
		if len(authorization) > 1 {
			return Sent{}, web.DuplicateHeader(header.Authorization.String())
		}
		if scheme, rest := p.cutScheme(authorization[0]); scheme == schemeBasic {
			sent.addBasic(rest, buffer)
		} else {
			sent.Bearer = scheme == "bearer"
			sent.add(rest)
		}
	}
	for _, name := range p.Headers() {
		if listed && name == "authorization" {
			continue
		}
		switch value, lines := h.Find(name); lines {
		case 0:
		case 1:
			if token, ok := web.Bearer(value); ok {
				value, sent.Bearer = token, true
			}
			sent.add(value)
		default:
			return Sent{}, web.DuplicateHeader(name)
		}
	}
	for len(p.Parameters()) > 0 && len(query) > 0 {
		var pair []byte
		pair, query, _ = bytes.Cut(query, []byte("&"))
		if value, ok := p.parameter(pair); ok {
			sent.add(percentDecoded(value))
		}
	}
	if sent.differ {
		return Sent{}, web.TwoCredentials()
	}
	return sent, nil
}

// AppendQuery appends query to b without Parameters. The other parameters keep their order and spelling.
func (p *Places) AppendQuery(b, query []byte) []byte {
	separator := ""
	for pair := range bytes.SplitSeq(query, []byte("&")) {
		if _, secret := p.parameter(pair); !secret {
			b, separator = append(append(b, separator...), pair...), "&"
		}
	}
	return b
}

// ParametersIn returns the names of those Parameters that a query has, as it spells them.
func (p *Places) ParametersIn(query []byte) (names []string) {
	for pair := range bytes.SplitSeq(query, []byte("&")) {
		if _, secret := p.parameter(pair); secret {
			name, _, _ := bytes.Cut(pair, []byte("="))
			names = append(names, string(name))
		}
	}
	return names
}

// parameter returns the value of "name=value" if the name is one of Parameters.
func (p *Places) parameter(pair []byte) (value []byte, ok bool) {
	for _, name := range p.Parameters() {
		if rest, found := web.CutPath(pair, name); found && (len(rest) == 0 || rest[0] == '=') {
			return bytes.TrimPrefix(rest, []byte("=")), true
		}
	}
	return nil, false
}

// percentDecoded decodes a parameter's value. Keys have no spaces, so a plus sign stays.
func percentDecoded(value []byte) []byte {
	if bytes.IndexByte(value, '%') >= 0 {
		if plain, err := url.PathUnescape(string(value)); err == nil {
			return []byte(plain)
		}
	}
	return value
}
