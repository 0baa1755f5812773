package admin

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/authapi/operator/explain"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/node/admin/adminhttp"
	"sluice/node/admin/consolesession"
	"sluice/node/admin/history"
	"sluice/node/adminapi"
	"sluice/node/settings"
)

// This file serves the console on the operators' listener: its files, its sessions, and the calls that only its pages make.
//
// [consoleRoutes] returns these calls. The files and the sign-in are open to everyone who reaches the listener. A caller without a
// session learns nothing about the cluster from them. [adminhttp.Access] decides what a session may do.

// consoleConfig is what [consoleRoutes] needs. All fields are required.
type consoleConfig struct {
	Cluster, Node string // their names
	PublicURL     string // where clients reach the API
	Access        *adminhttp.Access
	Settings      *settings.Live
	History       *history.Recorder
	API           *authapi.Server
	Inquiry       *Inquiry
}

type consoleCalls struct{ consoleConfig }

// consoleRoutes returns the console's calls with their handlers.
func consoleRoutes(cfg consoleConfig) []adminhttp.Endpoint {
	c := consoleCalls{cfg}
	return []adminhttp.Endpoint{
		adminhttp.Raw(adminapi.ConsoleFile, consoleFile),
		adminhttp.Get(adminapi.GetSession, c.session),
		adminhttp.Raw(adminapi.SignIn, c.signIn),
		adminhttp.Raw(adminapi.SignOut, c.signOut),
		adminhttp.JSON(adminapi.NewConsoleLink, c.newLink),
		adminhttp.Get(adminapi.GetFigures, c.figures),
		adminhttp.JSON(adminapi.Why, c.why),
	}
}

func consoleFile(w http.ResponseWriter, r *http.Request) error {
	f, ok := console.Get(r.URL.Path, r.URL.Query().Get(console.VersionParameter), r.Header.Get("Accept-Encoding"), r.Header.Get("If-None-Match"))
	if !ok {
		return web.NewAdminProblem(http.StatusNotFound, "not_found", "the console has no such file")
	}
	for name, value := range f.Header {
		w.Header().Set(name, value)
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(f.Body)))
	w.WriteHeader(f.Status)
	w.Write(f.Body)
	return nil
}

var signedOut = adminapi.ConsoleSession{Door: "operators"}

func (c consoleCalls) signedIn(s consolesession.Session, role adminapi.Role) adminapi.ConsoleSession {
	in := c.Settings.InForce()
	return adminapi.ConsoleSession{Door: signedOut.Door, SignedIn: true, ConsoleOperator: &adminapi.ConsoleOperator{
		Name: s.Name, Role: role.String(), ExpiresAt: time.Unix(s.Expires, 0).UTC(), Cluster: c.Cluster, Node: c.Node,
		ScopeResources: in.OfferedResources(), SelfService: &in.Scopes.SelfService,
		Plans: append([]string{}, slices.Sorted(maps.Keys(in.Plans))...), PublicURL: c.PublicURL,
	}}
}

func (c consoleCalls) session(r *http.Request) (adminapi.ConsoleSession, error) {
	if s, role, ok := c.Access.Session(r); ok {
		return c.signedIn(s, role), nil
	}
	return signedOut, nil
}

// signIn builds its JSON handler for each request, because that handler needs w to set the cookie.
func (c consoleCalls) signIn(w http.ResponseWriter, r *http.Request) error {
	return adminhttp.JSON(adminapi.SignIn, func(r *http.Request, in adminapi.SignInRequest) (adminapi.ConsoleSession, error) {
		if (in.Token == "") == (in.Link == "") {
			return signedOut, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "give either token or link")
		}
		s, role, err := c.Access.SignIn(w, r, strings.TrimSpace(in.Token), in.Link)
		if err != nil {
			return signedOut, err
		}
		return c.signedIn(s, role), nil
	}).Handler(w, r)
}

func (c consoleCalls) signOut(w http.ResponseWriter, r *http.Request) error {
	c.Access.SignOut(w, r)
	return adminhttp.Answer(w, signedOut)
}

func (c consoleCalls) newLink(r *http.Request, _ struct{}) (adminapi.ConsoleLink, error) {
	code, expires, err := c.Access.NewLink(r)
	return adminapi.ConsoleLink{Path: console.Path + "#link=" + code, ExpiresAt: expires.UTC().Truncate(time.Second)}, err
}

func (c consoleCalls) figures(r *http.Request) (json.RawMessage, error) {
	report, err := c.History.Cluster(r.Context(), r.URL.Query())
	if err != nil {
		return nil, err
	}
	return json.Marshal(report)
}

func (c consoleCalls) why(r *http.Request, in adminapi.WhyRequest) (explain.Answer, error) {
	if in.OrganizationID != "" && !web.PlainID(in.OrganizationID) {
		return explain.Answer{}, web.Invalid("organization_id", "must be the id of an organization, or be left out")
	}
	answer, err := c.API.Explain.ForOperator(r.Context(), in.Question, in.OrganizationID)
	if err == nil {
		c.Inquiry.inspector.NoteProxies(r.Context(), &answer)
	}
	return answer, err
}
