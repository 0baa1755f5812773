package account

import (
	"errors"
	"net/http"
	"slices"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const grantClient = "client_credentials"

// keyTokenBody is the answer of RFC 6749, section 5.1.
type keyTokenBody struct {
	AccessToken string `json:"access_token"`
	TokenType   string `json:"token_type"`
	ExpiresIn   int64  `json:"expires_in"` // seconds
	Scope       string `json:"scope"`
}

// handleToken gives a short-lived token for an API key (RFC 6749, section 4.4). It writes nothing to the replicated log.
func (s *Service) handleToken(c *edge.Call) error {
	if !c.Credential.IsKey() {
		return web.NewProblem(http.StatusForbidden, "forbidden", "a token cannot get another token; send the API key")
	}
	if err := c.CheckClient(); err != nil {
		return err
	}
	form, err := c.DecodeForm()
	switch {
	case err != nil:
		return err
	case form["grant_type"] == "":
		return web.InvalidForm("the form has no grant_type; send grant_type=" + grantClient)
	case form["grant_type"] != grantClient:
		return web.NewProblem(http.StatusBadRequest, "unsupported_grant_type", "grant_type must be "+grantClient+"; users sign in at /api/v1/auth/login")
	}
	scopes, err := grantedScopes(c, form["scope"])
	if err != nil {
		return err
	}
	counted := c.Settings.CountedScopes(c.Principal.SelfService, scopes)
	token, seconds, err := s.cfg.Credentials.IssueForKey(c.Credential, strings.Join(scopes, " "), strings.Join(counted, " "), c.Now)
	if errors.Is(err, credential.ErrTooManyScopes) {
		return invalidScope("the scopes do not fit into one token; name fewer in scope")
	}
	if err != nil {
		return err
	}
	c.HTTP.Response.Header.Set("Pragma", "no-cache")
	shown := slices.Clone(counted)
	for _, scope := range scopes { // clients treat a scope that the response lacks as refused
		if c.Settings.OwnScope(scope) && !slices.Contains(shown, scope) {
			shown = append(shown, scope)
		}
	}
	return c.WriteJSON(http.StatusOK, keyTokenBody{AccessToken: token, TokenType: "Bearer", ExpiresIn: seconds, Scope: strings.Join(shown, " ")})
}

func invalidScope(detail string) *web.Problem {
	return web.NewProblem(http.StatusBadRequest, "invalid_scope", detail)
}

// grantedScopes returns the scopes that the client asks for, or all of its key's if it names none.
func grantedScopes(c *edge.Call, asked string) ([]string, error) {
	if strings.TrimSpace(asked) == "" {
		return c.Principal.Scopes, nil
	}
	scopes, wrong := c.Settings.CheckScopes(strings.Fields(asked))
	if wrong != "" {
		return nil, invalidScope("scope: " + wrong)
	}
	for _, scope := range scopes {
		if !state.ScopeAllows(c.Principal.Scopes, scope) {
			return nil, invalidScope("the API key lacks the scope " + scope)
		}
	}
	if unlisted := c.Settings.Ungrantable(scopes); c.Principal.SelfService && unlisted != nil {
		return nil, invalidScope("the API key's organization cannot grant the scope " + unlisted[0])
	}
	return scopes, nil
}

// introspectKeyToken describes a valid token of an API key. It returns nil if the key is not the organization's.
func (s *Service) introspectKeyToken(c *edge.Call, cred *credential.Entry, cl *credential.Claims, org string) *introspection {
	if org != anyOrganization && cred.Principal.OrganizationID != org {
		return nil
	}
	return &introspection{
		Scope:    strings.Join(cred.CountedScopes(c.Settings), " "),
		ClientID: cl.Key.ID, TokenType: "Bearer", Subject: cl.Key.ID, ID: cl.TokenID, OrganizationID: cred.Principal.OrganizationID,
		Issued: cl.IssuedAt / 1000, Expires: cred.ValidTo / 1000, Audience: s.cfg.Credentials.Tokens().Issuer(),
	}
}
