package admin

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/console"
	"sluice/authapi/explain"
	"sluice/authapi/web"
	"sluice/node/consolesession"
	"sluice/node/history"
	"sluice/node/privilege"
)

// consoleCalls are the console's files and sessions, and the calls that were made for its pages.
type consoleCalls struct{ server *Server }

func (c consoleCalls) routes() []adminRoute {
	a := c.server
	return []adminRoute{
		{"GET /console/", privilege.Open, http.HandlerFunc(c.file)},
		{"GET /console/session", privilege.Open, a.read(c.session)},
		{"POST /console/session", privilege.Open, http.HandlerFunc(c.signIn)},
		{"DELETE /console/session", privilege.Open, http.HandlerFunc(c.signOut)},
		{"POST /v1/console/links", privilege.Read, adminChangeOf(a, c.newLink)},
		{"GET /v1/figures", privilege.Read, a.read(c.figures, history.Query...)},
		{"POST /v1/why", privilege.Read, adminChange(a, c.why)},
		{"GET /v1/organizations/{organization}", privilege.Read, a.read(c.organization)},
		{"GET /v1/organizations/{organization}/members", privilege.Read, a.read(c.members, "limit", "cursor")},
	}
}

func (c consoleCalls) file(w http.ResponseWriter, r *http.Request) {
	file, ok := console.Get(r.URL.Path, r.Header.Get("Accept-Encoding"), r.Header.Get("If-None-Match"))
	if !ok {
		c.server.refuse(w, web.NewAdminProblem(http.StatusNotFound, "not_found", "the console has no such file"))
		return
	}
	for name, value := range file.Header {
		w.Header().Set(name, value)
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(file.Body)))
	w.WriteHeader(file.Status)
	w.Write(file.Body)
}

// consoleStart is what the console's page needs before its first call of the API. Strangers get only the first two fields.
type consoleStart struct {
	Door     string `json:"door"`
	SignedIn bool   `json:"signed_in"`
	*consoleOperator
}

type consoleOperator struct {
	Name           string    `json:"name"`
	Role           string    `json:"role"`
	ExpiresAt      time.Time `json:"expires_at"`
	Cluster        string    `json:"cluster"`
	Node           string    `json:"node"`
	ScopeResources []string  `json:"scope_resources"`
	Plans          []string  `json:"plans"`
	PublicURL      string    `json:"public_url"`
}

var signedOut = consoleStart{Door: "operators"}

func (c consoleCalls) signedIn(s consolesession.Session, role privilege.Role) consoleStart {
	a, in := c.server, c.server.settings.InForce()
	return consoleStart{signedOut.Door, true, &consoleOperator{
		Name: s.Name, Role: role.String(), ExpiresAt: time.Unix(s.Expires, 0).UTC(), Cluster: a.cfg.Cluster, Node: a.cfg.Name,
		ScopeResources: in.OfferedResources(), Plans: append([]string{}, slices.Sorted(maps.Keys(in.Plans))...), PublicURL: a.publicURL,
	}}
}

func (c consoleCalls) session(r *http.Request) (any, error) {
	if s, rights, ok := c.server.access.session(r); ok {
		return c.signedIn(s, rights.Role), nil
	}
	return signedOut, nil
}

// signInRequest is the body of POST /console/session. Exactly one field is set.
type signInRequest struct {
	Token string `json:"token"`
	Link  string `json:"link"`
}

func (c consoleCalls) signIn(w http.ResponseWriter, r *http.Request) {
	a := c.server
	adminChangeOf(a, func(r *http.Request, in signInRequest) (any, error) {
		if (in.Token == "") == (in.Link == "") {
			return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "give either token or link")
		}
		grant, wrong := a.access.admit(r, strings.TrimSpace(in.Token), in.Link)
		if wrong != "" {
			a.access.count(r, refusedToken)
			return nil, web.NewAdminProblem(http.StatusUnauthorized, "invalid_credential", wrong)
		}
		s, cookie := a.access.sessions.Begin(grant)
		role := a.access.rights(r, grant).Role
		a.access.setCookie(w, r, cookie, int(consolesession.SessionLife.Seconds()))
		a.log.Info("operator signed in to the console", "component", "admin", "operator", s.Name, "role", role.String(), "caller", r.RemoteAddr)
		return c.signedIn(s, role), nil
	}).ServeHTTP(w, r)
}

func (c consoleCalls) signOut(w http.ResponseWriter, r *http.Request) {
	a := c.server
	a.access.setCookie(w, r, "", -1)
	for _, cookie := range r.CookiesNamed(a.access.cookieName(r)) {
		if s, ok := a.access.sessions.Session(r.Context(), cookie.Value); ok { // even without rights here, it may have some on other nodes
			a.access.sessions.End(r.Context(), s)
		}
	}
	a.answer(w, r, signedOut, nil)
}

// ConsoleLink is the answer of POST /v1/console/links.
type ConsoleLink struct {
	// Path follows the address of any node's listener. The code is in its fragment, which browsers send to no server.
	Path      string    `json:"path"`
	ExpiresAt time.Time `json:"expires_at"`
}

func (c consoleCalls) newLink(r *http.Request, _ struct{}) (any, error) {
	access := c.server.access
	if access.usesSession(r) { // or a session could renew itself for ever
		return nil, web.NewAdminProblem(http.StatusForbidden, "forbidden", "a session of the console cannot make links: run `sluice console`")
	}
	code, expires, err := access.sessions.NewLink(access.grant(r, access.sentToken(r)))
	if err != nil {
		return nil, web.NewAdminProblem(http.StatusServiceUnavailable, "overloaded", err.Error())
	}
	return ConsoleLink{Path: console.Path + "#link=" + code, ExpiresAt: expires.UTC().Truncate(time.Second)}, nil
}

func (c consoleCalls) figures(r *http.Request) (any, error) {
	report, err := c.server.history.Cluster(r.Context(), r.URL.Query())
	return compact{report}, err
}

// whyRequest is the body of POST /v1/why.
type whyRequest struct {
	explain.Question
	OrganizationID string `json:"organization_id"`
}

func (c consoleCalls) why(ctx context.Context, in whyRequest) (any, error) {
	if in.OrganizationID != "" && !web.PlainID(in.OrganizationID) {
		return nil, web.Invalid("organization_id", "must be the id of an organization, or be left out")
	}
	return c.server.api.Why(ctx, in.Question, in.OrganizationID)
}

func (c consoleCalls) organization(r *http.Request) (any, error) {
	return c.server.api.FindOrganization(r.PathValue("organization"))
}

func (c consoleCalls) members(r *http.Request) (any, error) {
	return c.server.api.ListMembers(r.PathValue("organization"), r.URL.Query().Get)
}
