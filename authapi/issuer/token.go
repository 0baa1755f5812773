package issuer

import (
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"sluice/authapi/web"
)

const (
	// MaxName is the longest issuer, subject, organization or token id, in bytes.
	MaxName = 512
	// maxAhead is how far nbf and iat may be in the future, because clocks differ. exp has no leeway.
	maxAhead = time.Minute
	// maxSeconds is the end of the year 9999.
	maxSeconds = 253402300799
)

// Token is what a valid token says. It is immutable. Its subject and organization have a meaning only together with its issuer.
type Token struct {
	Issuer, Subject string
	Organization    string   // "": none
	Seller, Owner   string   // an organization of this cluster, and its customer; both are "" without Settings.Seller
	Audiences       []string // the configured ones that the token names
	Audience        string   // the last of them
	ID              string   // jti, or a digest if there is none
	Scopes          []string // without repetitions
	ScopeText       string   // Scopes, joined by spaces
	Plans           []string // the values of the plan claim
	ExpiresAt       int64    // Unix milliseconds; 0 for an opaque token without exp
	ValidTo         int64    // until when the result may be cached, in Unix milliseconds, exclusive
	LeftOut         []string // says which claims could not be used in full, and why
	// UnreadPermissions means that the token has the claim permissions, and that the issuer's entry names no claims for scopes.
	UnreadPermissions bool

	headers []web.HeaderPair
	hash    [32]byte
	entry   *entry
	key     *key // nil for an opaque token

	typed     bool       // the issuer has declared it to be an access token
	kept      [][]string // the values of the claims that entry.kept names
	keptBytes int
	omitted   []string // see Omits
}

// Withdrawn reports whether the token must be checked again, because its key is gone or its issuer's settings have changed. Wait-free.
func (t *Token) Withdrawn() bool { return t.entry.replaced.Load() || t.key != nil && t.key.gone.Load() }

// Opaque reports whether the token was checked by introspection.
func (t *Token) Opaque() bool { return t.key == nil }

// Headers returns the headers that the token's claims fill. The caller must not change them.
func (t *Token) Headers() []web.HeaderPair { return t.headers }

// Header returns the claim for a header with a canonical name, or "".
func (t *Token) Header(name string) string {
	for _, h := range t.headers {
		if h.Name == name {
			return h.Value
		}
	}
	return ""
}

// token checks claims that are known to come from the issuer. The result shares no memory with them, because tokens can be long.
// typed means that the issuer has declared the token to be an access token.
func (e *entry) token(claims object, typed bool, now time.Time) (*Token, error) {
	t := &Token{Issuer: e.Issuer, entry: e, typed: typed}
	t.readOmitted(claims)
	if err := t.readPurpose(claims); err != nil {
		return nil, err
	}
	if err := t.readTimes(claims, now); err != nil {
		return nil, err
	}
	if err := t.readNames(claims); err != nil {
		return nil, err
	}
	if e.Seller != "" {
		// Without an owner, the token would pass the seller's quotas uncounted.
		if t.Seller, t.Owner = e.Seller, t.onlyValue(claims, e.Claims.Owner); !PlainName(t.Owner) {
			return nil, refuse("the token's %s claim must name exactly one customer (claims.owner)", e.Claims.Owner)
		}
	}
	t.readScopes(claims)
	t.keepClaims(claims)
	for _, plan := range t.valuesOf(e.Claims.Plan, claims.find(e.Claims.Plan)) {
		t.Plans = append(t.Plans, strings.Clone(plan))
	}
	for name, claim := range e.Headers {
		t.headers = append(t.headers, web.HeaderPair{Name: name, Value: t.headerValue(claims, claim)})
	}
	return t, nil
}

func (t *Token) readTimes(claims object, now time.Time) error {
	for _, name := range [...]string{"exp", "nbf", "iat"} {
		v := claims.get(name)
		if v.absent() {
			continue
		}
		seconds, err := strconv.ParseFloat(string(v), 64)
		if err != nil || seconds < 0 || seconds > maxSeconds {
			return refuse("the token's %s claim is not a time in seconds", name)
		}
		switch at := int64(seconds * 1000); {
		case name == "exp" && at <= now.UnixMilli():
			return expired(at)
		case name == "exp":
			t.ExpiresAt, t.ValidTo = at, at
		case at > now.UnixMilli()+maxAhead.Milliseconds():
			return refuse("the token is not valid before %s (%s)", web.FormatTime(at), name)
		}
	}
	return nil
}

func expired(at int64) *Refusal {
	return &Refusal{Detail: "the token expired at " + web.FormatTime(at), Expired: true}
}

func (t *Token) readNames(claims object) error {
	names := &t.entry.Claims
	userClaim := names.User
	if names.isMachine(claims) {
		userClaim = names.Machine
	}
	user := claims.find(userClaim)
	subject, ok := user.scalar()
	organization := t.onlyValue(claims, names.Organization)
	switch {
	case user.blank() && !claims.find(names.Machine).blank():
		return refuse("the token has no %s claim, which names the user (claims.user); its %s claim does not count, "+
			"because its sub or username may name a person (claims.machine)", names.User, names.Machine)
	case user.blank():
		return refuse("the token has no %s claim, which names the user (claims.user), and does not name a machine (claims.machine)", names.User)
	case !ok || !PlainName(subject) || user == "true" || user == "false":
		return refuse("the token's %s claim must be a string of 1 to %d bytes without control characters or space around it", userClaim, MaxName)
	case organization != "" && !PlainName(organization):
		return refuse("the token's %s claim must have at most %d bytes, without control characters or space around it", names.Organization, MaxName)
	// Applications that ignore the issuer's header would take such a token for one of this cluster's accounts.
	case len(subject) == ownIDLen && ownID(strings.ToLower(subject)):
		return refuse("the token's %s claim has the form of this server's own ids", userClaim)
	case len(organization) == ownIDLen && ownID(strings.ToLower(organization)):
		return refuse("the token's %s claim has the form of this server's own ids", names.Organization)
	}
	t.Subject, t.Organization = strings.Clone(subject), organization
	if id, ok := claims.get("jti").scalar(); ok && PlainName(id) {
		t.ID = strings.Clone(id)
	}
	return nil
}

// isMachine reports whether the claims name a machine and no person. Otherwise all users of one client would become one user.
func (c *Claims) isMachine(claims object) bool {
	machine, subject := claims.find(c.Machine), claims.get("sub")
	return !machine.blank() && claims.find(c.User).blank() && claims.get("username").blank() && (subject.blank() || subject == machine)
}

const ownIDLen = len("usr_") + 26

// ownID reports whether text has the form of web.NewID's results.
func ownID(text string) bool {
	if len(text) != ownIDLen || text[3] != '_' {
		return false
	}
	return slices.Contains([]string{web.IDUser, web.IDOrganization, web.IDKey, web.IDSession, web.IDEvent, web.IDToken}, text[:3]) &&
		strings.Trim(text[4:], "0123456789abcdefghijklmnopqrstuvwxyz") == ""
}

// PlainName reports whether text can name an issuer, a subject or a token. Such a name passes through a header unchanged.
func PlainName(text string) bool {
	return text != "" && len(text) <= MaxName && strings.TrimSpace(text) == text && printable(text)
}

// printable also refuses U+FFFD, which a decoder puts in the place of many different texts.
func printable(text string) bool {
	for _, r := range text {
		if (r < ' ' || r > '~') && (unicode.IsControl(r) || r == utf8.RuneError) {
			return false
		}
	}
	return true
}
