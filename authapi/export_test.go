package authapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/organization"
	"sluice/authapi/policy"
)

// Tests hash passwords at the lowest cost.
func init() { passwordFloor = Argon2Config{MemoryKiB: 8, Iterations: 1, Parallelism: 1} }

// OpenAPI is the document that the server serves.
var OpenAPI = openAPI

// Permission is a row of the matrix.
type Permission struct {
	Name  string
	Roles []string
	Scope string // "": no key may; of a row of Scopes: always ""
}

// Permissions is the matrix; Scopes what roles give of the scopes of configured routes.
func Permissions() (operations, scopes []Permission) {
	for _, p := range organization.Permissions() {
		operations = append(operations, Permission{p.Name, p.Roles, p.Scope})
	}
	for _, r := range policy.RoleGrants() {
		scopes = append(scopes, Permission{r.Name, r.Roles, ""})
	}
	return operations, scopes
}

// RouteRow is what the OpenAPI document must say of a route.
type RouteRow struct {
	Method, Pattern string
	Credential      bool // nobody gets in without one
	AnyQuery        bool
	Query           []string
	Layer           edge.Layer
}

// RouteRows lists the route table.
func (s *Server) RouteRows() []RouteRow {
	var rows []RouteRow
	for _, r := range s.routeTable() {
		rows = append(rows, RouteRow{r.Method, r.Pattern, r.Auth != edge.AuthNone && r.Auth != edge.AuthRule, slices.Equal(r.Query, edge.AnyQuery), r.Query, r.Layer})
	}
	return rows
}

// IssueToken signs an access token for a session that the caller has put into the state.
func (s *Server) IssueToken(userID, sessionID, organizationID string) (string, error) {
	token, _, err := s.credentials.Tokens().Issue(userID, sessionID, organizationID, s.cfg.Clock())
	return token, err
}

func (s *Server) VerifyToken(raw []byte, now time.Time) (credential.Claims, error) {
	return s.credentials.Tokens().Verify(raw, now)
}

// KeyUser returns a function that notes uses of a key as one entry of the credential cache does.
func (s *Server) KeyUser(id string) func(from netip.Addr, now time.Time) {
	key := &credential.Entry{Principal: &credential.Principal{KeyID: id}}
	return func(from netip.Addr, now time.Time) { s.uses.Note(key, from, now) }
}

func (s *Server) NoteKeyUse(id string, from netip.Addr, now time.Time) { s.KeyUser(id)(from, now) }

func (s *Server) FlushIncidents(ctx context.Context) { s.incidents.Flush(ctx, false) }

func (s *Server) FlushKeyUses(ctx context.Context) { s.uses.Flush(ctx, false) }

// AnswerGubernator is what a call without a key gets.
func (s *Server) AnswerGubernator(body []byte) (status int, answer []byte) {
	var req fasthttp.Request
	req.Header.SetMethod(http.MethodPost)
	req.Header.SetHost("localhost")
	req.SetRequestURI("/v1/GetRateLimits")
	req.SetBody(body)
	var ctx fasthttp.RequestCtx
	ctx.Init(&req, nil, nil)
	s.gubernator.Handler(&ctx)
	return ctx.Response.StatusCode(), ctx.Response.Body()
}

// ReportShadows is what happens every policy.shadowLogEvery.
func (s *Server) ReportShadows() { s.shadows.Report() }

// BeginExport takes a place for an audit log on its way to a client; end frees it.
func (s *Server) BeginExport(organization string) (end func(), ok bool) {
	return func() { s.exports.End(organization) }, s.exports.Begin(organization)
}

// Exports returns how many audit logs are on their way to clients.
func (s *Server) Exports() int64 { return s.exports.Count().Length }

// ClientAddress returns the client of a request from peer with these lines of Forwarded or X-Forwarded-For.
func (s *Server) ClientAddress(peer netip.Addr, lines ...[]byte) netip.Addr {
	name := "X-Forwarded-For"
	if s.cfg.Forwarded {
		name = "Forwarded"
	}
	var ctx fasthttp.RequestCtx
	ctx.Init(&fasthttp.Request{}, net.TCPAddrFromAddrPort(netip.AddrPortFrom(peer, 1)), nil)
	for _, line := range lines {
		ctx.Request.Header.AddBytesV(name, line)
	}
	return s.acceptor.Client(&ctx).Addr
}

// HeldWorker is a HashWorker that leaves all hashing to the server, but lets HoldHashSlots keep workers busy.
type HeldWorker chan chan struct{}

const heldPassword = "held"

func (w HeldWorker) Argon2id(secret, _ []byte, _, _ uint32, _, _ uint8) ([]byte, error) {
	if string(secret) == heldPassword {
		released := <-w
		<-released
	}
	return nil, errors.ErrUnsupported
}

func (HeldWorker) Bcrypt(_, _ []byte) (bool, error) { return false, errors.ErrUnsupported }

// HoldHashSlots keeps all workers busy until release is called. w is the server's HashWorker.
func (s *Server) HoldHashSlots(w HeldWorker) (release func()) {
	released := make(chan struct{})
	for range s.Passwords().Workers {
		go s.passwords.Hash(context.Background(), heldPassword)
		w <- released
	}
	return func() { close(released) }
}
