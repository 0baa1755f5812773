package effects_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/node/effects"
	"sluice/raftfsm/state"
)

// server is a real server with a real limiter, real credentials and one real upstream.
type server struct {
	*apitest.API
	settings *effects.Settings
	signer   ed25519.PrivateKey // of all issuers
	respond  atomic.Pointer[func(asked bool) (http.Header, string)]
	token    atomic.Value // the Authorization of the last request, if that has an issuer's token
	made     int          // callers so far
	cursor   string
}

func startServer(t *testing.T, settings *effects.Settings) *server {
	t.Helper()
	public, signer, _ := ed25519.GenerateKey(rand.Reader)
	s := &server{settings: settings, signer: signer}
	application := apitest.StartUpstream(t, func(w http.ResponseWriter, r *http.Request) {
		request, _ := io.ReadAll(r.Body)
		header, body := http.Header{"Content-Type": {"application/json"}}, "{}"
		if respond := s.respond.Load(); respond != nil {
			header, body = (*respond)(strings.Contains(string(request), "include_usage"))
		}
		for name, values := range header {
			w.Header()[name] = values
		}
		w.Header().Set("Got", strings.Split(r.URL.Path, "/")[1]+s.identity(r.Header))
		if header.Get("Fails") != "" {
			w.WriteHeader(http.StatusBadRequest)
		}
		io.WriteString(w, body)
	})
	s.API = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit, c.ScopeResources, c.SelfServiceScopes = settings.Limits, settings.Resources, settings.SelfService
		c.Auth.CookieSessions, c.RoutesDefaultAllow = settings.Auth.CookieSessions, settings.HTTP.RoutesDefaultAllow
		if len(c.ScopeResources) == 0 {
			c.ScopeResources = policy.FirstResources()
		}
		c.Routes = slices.Clone(settings.Routes)
		for i := range c.Routes {
			if r := &c.Routes[i]; r.Upstream != "" || len(r.Upstreams) > 0 { // the base path tells the upstreams apart
				r.Upstream, r.Upstreams = application+"/"+base64.RawURLEncoding.EncodeToString(fmt.Append(nil, r.Upstream, r.Upstreams)), nil
			}
		}
		for _, i := range settings.Issuers {
			i.JWKS = fmt.Sprintf(`{"kty":"OKP","crv":"Ed25519","kid":"k","x":%q}`, base64.RawURLEncoding.EncodeToString(public))
			i.JWKSURL, i.JWKSTokenFile, i.JWKSAllowHTTP, i.Algorithms, i.Introspection = "", "", false, nil, issuer.Introspection{}
			c.Issuers = append(c.Issuers, i)
		}
		apitest.UseLog(t, c)
	})
	if err := s.Server.Operator.Maintain(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// identity says what the application learns from the headers that it gets.
func (s *server) identity(h http.Header) string {
	return fmt.Sprintf(" owner=%t token=%t", h.Get("X-Auth-Owner") != "", h.Get("Authorization") == s.token.Load())
}

// newCaller stores the records of a caller who has spent nothing and has credits, and returns its credential.
func (s *server) newCaller(who *credential.Sample) (text, session string) {
	s.made++
	org := state.Organization{ID: fmt.Sprint("org_", s.made), Seller: who.Seller, Personal: !who.Seller, Plan: who.Plan, CreatedAt: 1}
	user, owner, key := fmt.Sprint("usr_", s.made), "", ""
	var from issuer.Settings
	if i := slices.IndexFunc(s.settings.Issuers, func(i issuer.Settings) bool { return i.Issuer == who.Issuer }); i >= 0 {
		from = s.settings.Issuers[i]
	}
	if who.Owned || from.Seller != "" {
		owner, org.ID, org.Plan = fmt.Sprint("owner", s.made), cmp.Or(from.Seller, org.ID), ""
		if named := who.Claims[from.Claims.Owner]; named != nil {
			owner = named[0]
		}
	}
	if known, _ := s.Cluster.Organization(org.ID); known == nil {
		s.Cluster.PutOrganization(org)
	}
	if owner != "" {
		update := state.UpdateOwner{OrganizationID: org.ID, Owner: owner, Actor: state.Actor{Operator: true}, Plan: &who.Plan}
		if result, err := s.Cluster.Propose(context.Background(), [16]byte([]byte(rand.Text())), update); err != nil || result.Refused != "" {
			s.T.Fatalf("store an owner: %q, %v", result.Refused, err)
		}
	}
	switch {
	case who.Role != "":
		session = fmt.Sprint("ses_", s.made)
		text = s.newSession(user, session, &org, who.Role)
	case who.Issuer != "":
		text = s.newToken(who, &from, user, owner)
		if from.Seller == "" {
			subject := slices.Concat(who.Claims[cmp.Or(from.Claims.User, "sub")], []string{user})[0]
			org.ID = who.Issuer + quota.ForeignUser + subject
		}
	default:
		var record state.APIKey
		text, record = apitest.NewKey(who.Scopes...)
		record.OrganizationID, record.Owner, key = org.ID, owner, record.ID
		if who.Test {
			record.Environment = state.EnvTest
		}
		s.Cluster.PutKey(record)
	}
	if !who.Seller && s.settings.SelfService != nil {
		owner = org.ID
	}
	s.grant(org.ID, owner, key)
	return text, session
}

func (s *server) newSession(user, session string, org *state.Organization, role string) string {
	personal := org.ID
	if !org.Personal || role != state.RoleOwner { // an invited member has another organization of their own
		personal += "own"
	}
	s.Cluster.PutUser(state.User{ID: user, Username: user, PersonalOrg: personal, CreatedAt: 1})
	s.Cluster.PutMembership(state.Membership{OrganizationID: org.ID, UserID: user, Role: role})
	s.Cluster.PutSession(state.Session{ID: session, UserID: user, CreatedAt: 1, ExpiresAt: s.Clock.Now().AddDate(1, 0, 0).UnixMilli()})
	token, _, err := s.Server.Credentials.Tokens().IssueFor(credential.Holder{UserID: user, SessionID: session, OrganizationID: org.ID, Deadline: credential.Never}, s.Clock.Now())
	if err != nil {
		s.T.Fatal(err)
	}
	return token
}

func (s *server) newToken(who *credential.Sample, from *issuer.Settings, user, owner string) string {
	claims := jwt.MapClaims{"iss": who.Issuer, "exp": s.Clock.Now().Add(time.Hour).Unix(), cmp.Or(from.Claims.User, "sub"): user}
	claims[cmp.Or(from.Claims.Audience, "aud")], claims[append(from.Claims.Scopes, "scope")[0]] = who.Audience, who.Scopes
	if from.Claims.Plan != "" && who.Plan != "" {
		claims[from.Claims.Plan] = who.Plan
	}
	if owner != "" {
		claims[from.Claims.Owner] = owner
	}
	for name, values := range who.Claims {
		claims[name] = values
		if len(values) == 1 {
			claims[name] = values[0]
		}
	}
	token := jwt.NewWithClaims(jwt.SigningMethodEdDSA, claims)
	token.Header["kid"], token.Header["typ"] = "k", "at+jwt"
	text, err := token.SignedString(s.signer)
	if err != nil {
		s.T.Fatal(err)
	}
	return text
}

// grant gives a caller each balance that it can have.
func (s *server) grant(org, owner, key string) {
	for _, p := range s.settings.Limits.Policies {
		name := quota.BalanceName{Organization: org, Policy: cmp.Or(p.OriginalName, p.Name), By: string(p.By[0])}
		name.Subject = map[string]string{quota.ByOwner: owner, quota.ByKey: key}[name.By]
		if p.Rule.Algorithm == limiter.Balance && (name.Subject != "" || name.By == quota.ByOrganization) {
			s.Grant(name, 1e9)
		}
	}
}

// outcome is what a request has got from the server.
type outcome struct {
	Status int // 0 if it was admitted
	Code   string
	Limits map[string]string // the q of each policy in RateLimit-Policy
	Costs  map[string]int64
	Got    string // by the application
}

// needsSite reports whether a check was refused because no route names its host. The samples assume a proxy that names a fitting site.
func (o *outcome) needsSite() bool { return o.Code == "site_mismatch" }

var policyItem = regexp.MustCompile(`"([^"]+)";q=(\d+)`)

// send sends a request of a new caller. c.Result is not read.
func (s *server) send(c *effects.Cell, check bool, body string) outcome {
	s.made++
	from := cmp.Or(c.From, netip.AddrFrom4([4]byte{198, 18, byte(s.made >> 8), byte(s.made)}))
	headers, path := []string{"X-Forwarded-For", from.String(), "Host", c.Host}, c.Path
	text, session := "eyJ.of.another", ""
	if c.Kind != "visitor" && c.Kind != "other_token" {
		text, session = s.newCaller(c.Credential)
	}
	s.token.Store(map[bool]string{true: "Bearer " + text, false: "none"}[c.Kind == "issuer_token"])
	switch kind, name, _ := strings.Cut(c.SentIn, ":"); kind {
	case "x-api-key":
		headers = append(headers, "X-API-Key", text)
	case "scheme":
		headers = append(headers, "Authorization", name+" "+text)
	case "basic":
		headers = append(headers, "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(":"+text)))
	case "header":
		headers = append(headers, name, text)
	case "query":
		path += "?" + name + "=" + text
	case "cookie":
		secrets, _ := s.Server.Credentials.Secrets()
		headers = append(headers, "Cookie", "sluice="+text, "X-CSRF-Token", secrets.CSRFToken(session))
	}
	method := c.Method
	if check {
		headers = append(headers, "X-Forwarded-Method", method, "X-Forwarded-Host", c.Host, "X-Forwarded-Uri", path, "X-Forwarded-Site", c.Host)
		method, path = http.MethodGet, edge.CheckPath
	} else if path == edge.CheckPath {
		path = apitest.CredentialCheck
		if c.Kind == "visitor" { // this endpoint has the same limits
			method, path = http.MethodGet, "/api/v1/health"
		}
	}
	a := s.Do(method, path, body, headers...)
	var record requestlog.Record
	apitest.Eventually(s.T, "the request's record", func() bool {
		page := s.Server.Edge.RequestLog().Find(requestlog.Filter{Request: a.Header.Get("X-Request-Id")}, s.cursor, 1)
		if len(page.Records) > 0 {
			record, s.cursor = page.Records[0], page.Cursor
		}
		return len(page.Records) > 0
	})
	if a.Status != http.StatusOK && a.Header.Get("Fails") == "" {
		return outcome{Status: a.Status, Code: record.Code}
	}
	out := outcome{Limits: map[string]string{}, Costs: map[string]int64{}, Got: a.Header.Get("Got")}
	for _, item := range policyItem.FindAllStringSubmatch(strings.Join(a.Header.Values("RateLimit-Policy"), ","), -1) {
		out.Limits[item[1]] = item[2]
	}
	for _, cost := range record.Costs {
		if cost.Units > 0 {
			out.Costs[cost.Policy] = cost.Units
		}
	}
	if check {
		out.Got = "check" + s.identity(a.Header)
	}
	return out
}
