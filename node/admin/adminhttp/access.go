package adminhttp

import (
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/web"
	"sluice/node/admin/consolesession"
	"sluice/node/adminapi"
	"sluice/node/config/privilege"
	"sluice/node/config/trust"
)

// Access decides who may call the admin listener. It is safe for concurrent use, and its tokens can be replaced.
type Access struct {
	local      adminapi.Role // of callers on this machine without a token
	restricted bool          // over loopback, only root and the node's own user have that role
	tokens     atomic.Pointer[[]privilege.Token]
	log        *slog.Logger
	sessions   *consolesession.Store // nil: there are no sessions

	// InContainer lets the sessions of local operators come through a published port. Set it before the first call.
	InContainer bool

	refused [len(refusalNames)]atomic.Uint64 // by refusal

	mu      sync.Mutex // guards what follows
	said    time.Time  // when the last refusal was logged
	untold  int        // refusals since
	nowFunc func() time.Time
}

// refusal is why a call is not let in. The numbers are indices of Access.refused.
type refusal int

const (
	refusedWithout refusal = 0 // no token, and not from this machine
	refusedToken   refusal = 1 // a wrong one
	refusedRole    refusal = 2 // a role that may not make this call
	refusedOrigin  refusal = 3 // a page that is not the console
)

// refusalNames are the values of the metric's label, by refusal.
var refusalNames = [...]string{"no_token", "wrong_token", "role", "origin"}

// refusedLogEvery bounds the lines about refused calls: whoever reaches the listener could otherwise fill the disk with them.
const refusedLogEvery = time.Second

// NewAccess reads the tokens that the configuration names. If sessions is nil, the console's cookies are ignored.
func NewAccess(c trust.AdminConfig, sessions *consolesession.Store, log *slog.Logger) (*Access, error) {
	access := &Access{local: adminapi.Open, sessions: sessions, log: log, nowFunc: time.Now}
	switch c.LocalRole {
	case "operate":
		access.local = adminapi.Operate
	case "read":
		access.local = adminapi.Read
	}
	return access, access.Load(c)
}

// LocalRole returns the role of callers on this machine that have no token.
func (a *Access) LocalRole() adminapi.Role { return a.local }

// Load replaces the tokens with those of c. On an error the previous tokens stay valid.
func (a *Access) Load(c trust.AdminConfig) error {
	tokens, err := c.ReadTokens()
	if err != nil {
		return err
	}
	a.tokens.Store(&tokens)
	return nil
}

// tokenOf returns the presented token's entry, or the zero value. It compares the digest with every token in constant time.
func (a *Access) tokenOf(presented string) (found privilege.Token) {
	digest := sha256.Sum256([]byte(presented))
	for _, t := range *a.tokens.Load() {
		if subtle.ConstantTimeCompare(digest[:], t.Digest[:]) == 1 && (found.Digest != t.Digest || t.Role > found.Role) {
			found = t
		}
	}
	return found
}

// check returns nil if the caller has the required role. A caller with a token has that token's role. A wrong token is always
// refused. Without a token, a local caller has admin.local_role. It must either use the Unix socket, whose file mode admitted it,
// or send adminapi.OperatorHeader over loopback. Proxies and browsers (DNS rebinding) do not count as local.
func (a *Access) check(r *http.Request, need adminapi.Role) *web.AdminProblem {
	if a.wrongOrigin(r, need) {
		a.count(r, refusedOrigin)
		return web.NewAdminProblem(http.StatusForbidden, "csrf_failed", "only the console's own pages may send this request: Origin must name this listener")
	}
	if need == adminapi.Open {
		return nil
	}
	role, p, why := a.caller(r)
	if p == nil && role < need {
		why, p = refusedRole, web.NewAdminProblem(http.StatusForbidden, "forbidden",
			fmt.Sprintf("this endpoint needs the role %s, and this caller has %s; or add %q to the calls of its token", need, role, r.Pattern))
	}
	if p != nil {
		a.count(r, why)
	}
	return p
}

// Also returns nil if the caller may also make another call. Use it if an option does that call's work.
func (a *Access) Also(r *http.Request, other adminapi.Endpoint) *web.AdminProblem {
	asOther := r.WithContext(r.Context())
	asOther.Pattern = other.Pattern
	return a.check(asOther, other.Role)
}

// count counts and logs a refused call.
func (a *Access) count(r *http.Request, why refusal) {
	a.refused[why].Add(1)
	a.tell(r, refusalNames[why])
}

func (a *Access) caller(r *http.Request) (adminapi.Role, *web.AdminProblem, refusal) {
	if text := r.Header.Get("Authorization"); text != "" {
		scheme, token, _ := strings.Cut(text, " ")
		if strings.EqualFold(scheme, "Bearer") {
			switch t := a.tokenOf(strings.TrimSpace(token)); {
			case permits(t.Calls, r.Pattern):
				return adminapi.Operate, nil, 0
			case t.Digest != [sha256.Size]byte{}:
				return t.Role, nil, 0
			}
		}
		return adminapi.Open, web.NewAdminProblem(http.StatusUnauthorized, "invalid_credential", "this is not a token of the admin listener"), refusedToken
	}
	switch _, rights, ok := a.session(r); {
	case ok && permits(rights.Calls, r.Pattern):
		return adminapi.Operate, nil, 0
	case ok:
		return rights.Role, nil, 0
	case a.usesSession(r):
		return adminapi.Open, web.NewAdminProblem(http.StatusUnauthorized, "authentication_required", "there is no session, or it has ended: sign in"), refusedWithout
	}
	local := a.isLocal(r)
	if local && a.local != adminapi.Open {
		if r.Header.Get(adminapi.OperatorHeader) != "1" && !onSocket(r) {
			return adminapi.Open, web.NewAdminProblem(http.StatusForbidden, "forbidden", "a request without a token needs the header "+adminapi.OperatorHeader+": 1"), refusedWithout
		}
		if a.restricted && !onSocket(r) {
			if p := checkLocalUser(r); p != nil {
				return adminapi.Open, p, refusedWithout
			}
		}
		return a.local, nil, 0
	}
	whence := "requests from other machines"
	if local {
		whence = "all requests"
	}
	if len(*a.tokens.Load()) == 0 {
		return adminapi.Open, web.NewAdminProblem(http.StatusForbidden, "forbidden", whence+" need a token, and none is configured (admin.token_file, admin.read_token_file)"), refusedWithout
	}
	return adminapi.Open, web.NewAdminProblem(http.StatusUnauthorized, "authentication_required", whence+" need a token"), refusedWithout
}

// permits reports whether a list of calls allows the call with this pattern. Whoever may change the settings may preview a change:
// the change needs the version that the preview returns, and its own answer shows the same differences.
func permits(calls []string, pattern string) bool {
	return slices.Contains(calls, pattern) || pattern == adminapi.CheckSettings.Endpoint.Pattern &&
		(slices.Contains(calls, adminapi.PutSettings.Endpoint.Pattern) || slices.Contains(calls, adminapi.RollBackSettings.Endpoint.Pattern))
}

// isLocal reports whether the caller is on this machine and speaks for itself.
func (a *Access) isLocal(r *http.Request) bool {
	return r.Header.Get("Origin") == "" && onThisMachine(r)
}

// onThisMachine reports whether the call comes from this machine, and not through a proxy.
func onThisMachine(r *http.Request) bool {
	if proxied(r) {
		return false
	}
	if onSocket(r) {
		return true
	}
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	return err == nil && peer.Addr().Unmap().IsLoopback() && plainHost(r.Host)
}

// proxied reports whether a proxy says that it has passed the call on.
func proxied(r *http.Request) bool {
	return r.Header.Get("Forwarded") != "" || r.Header.Get("X-Forwarded-For") != ""
}

// onSocket reports whether the call came over a Unix socket.
func onSocket(r *http.Request) bool {
	address, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	return ok && address.Network() == "unix"
}

// tell logs a refused call, at most once per refusedLogEvery. It never logs the token.
func (a *Access) tell(r *http.Request, why string) {
	a.mu.Lock()
	now := a.nowFunc()
	if now.Sub(a.said) < refusedLogEvery {
		a.untold++
		a.mu.Unlock()
		return
	}
	untold := a.untold
	a.said, a.untold = now, 0
	a.mu.Unlock()
	a.log.Warn("admin call refused", "reason", why, "method", r.Method, "path", routePath(r), "caller", r.RemoteAddr, "refused_before", untold)
}

// routePath returns the path of the call's route, for the log. The request's own path may hold a key in place of its id.
func routePath(r *http.Request) string { return r.Pattern[strings.IndexByte(r.Pattern, ' ')+1:] }

// plainHost reports whether a Host header is an IP address or localhost. DNS rebinding cannot produce either.
func plainHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || host == "localhost"
}

// SetTokens replaces the tokens that are valid.
func (a *Access) SetTokens(tokens []privilege.Token) { a.tokens.Store(&tokens) }

// RefusedCalls yields each reason for a refusal with the number of calls that were refused for it.
func (a *Access) RefusedCalls(yield func(reason string, count uint64) bool) {
	for i, name := range refusalNames {
		if !yield(name, a.refused[i].Load()) {
			return
		}
	}
}
