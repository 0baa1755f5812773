package authapi

import (
	"net/http"

	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// ConsoleConfig says where the public listener serves the console.
type ConsoleConfig = edge.ConsoleConfig

// consoleStart is what the console's page needs before its first call of the API.
type consoleStart struct {
	Door             string   `json:"door"`
	SignedIn         bool     `json:"signed_in"` // the browser has a session's cookies; the session may have ended
	CSRFToken        string   `json:"csrf_token"`
	RegistrationOpen bool     `json:"registration_open"`
	ScopeResources   []string `json:"scope_resources"`
	SelfService      []string `json:"self_service,omitzero"` // scopes.self_service, if the settings have it
	PublicURL        string   `json:"public_url"`
	Providers        []string `json:"providers,omitempty"` // if oauth.redirect_uris lists the console

	Mail                bool `json:"mail,omitempty"` // [mail] is in force
	NoPasswords         bool `json:"no_passwords,omitempty"`
	RequireSecondFactor bool `json:"require_second_factor,omitempty"`
}

func (s *Server) handleConsole(c *edge.Call) error {
	if reason := c.Console().Absent(); reason != "" {
		return web.NewProblem(http.StatusNotFound, state.CodeNotFound, reason)
	}
	path := string(c.HTTP.Path())
	if path == console.SessionPath {
		csrf, page := c.Console().CSRF(), string(c.HTTP.Host())+console.Path
		return c.WriteJSON(http.StatusOK, consoleStart{
			Door: "users", SignedIn: csrf != "", CSRFToken: csrf, RegistrationOpen: s.Accounts.MayRegister() == nil,
			ScopeResources: c.Settings.ScopeResources(), PublicURL: s.cfg.PublicURL,
			SelfService: c.Settings.SelfServiceScopes(),
			Providers:   s.providers.ProvidersFor("https://"+page, "http://"+page),
			Mail:        s.mailing.Configured(),
			NoPasswords: s.cfg.Auth.NoPasswords, RequireSecondFactor: s.cfg.Auth.RequireSecondFactor,
		})
	}
	file, ok := console.Get(path, string(c.HTTP.QueryArgs().Peek(console.VersionParameter)), string(c.Header.Get(header.AcceptEncoding)), string(c.Header.Get(header.IfNoneMatch)))
	if !ok {
		return web.NotFound()
	}
	c.Console().WriteFile(file)
	return nil
}
