package credential

import (
	"net/http"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Requirement is something that a user's session needs. Until it has that, the session passes only at the routes
// that name it. Every other check of a credential refuses them, through [Entry.CheckHolder].
type Requirement uint8

// The requirements are bits, so that a route can name several.
const (
	NoRequirement Requirement = 0
	VerifiedEmail Requirement = 1
	SecondFactor  Requirement = 2
	// EnabledOrganization is lacking if the session is for a disabled organization. A session can lack it besides one of the others.
	EnabledOrganization Requirement = 4
)

// Lacks returns the first requirement of the settings that a user does not meet. The address comes first: a stranger who has registered with it
// must not be able to leave a second factor behind.
func (s *Store) Lacks(user *state.User) Requirement {
	switch {
	case s.cfg.Auth.MustVerify(user):
		return VerifiedEmail
	case s.cfg.Auth.RequireSecondFactor && user.FactorAt == 0:
		return SecondFactor
	}
	return NoRequirement
}

// problem returns the 403 for a user who lacks r, which is VerifiedEmail or SecondFactor.
func (r Requirement) problem() *web.Problem {
	if r == VerifiedEmail {
		return web.NewProblem(http.StatusForbidden, "email_unverified",
			"this service requires a verified e-mail address; open the link in the mail, or ask for a new mail with POST /api/v1/auth/me/email").
			CausedBy(web.NewSetting("auth.require_verified_email", true))
	}
	return web.NewProblem(http.StatusForbidden, "second_factor_required",
		"this service requires a second factor; set one up in the console, or with POST /api/v1/auth/me/totp").
		CausedBy(web.NewSetting("auth.require_second_factor", true))
}
