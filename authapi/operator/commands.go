package operator

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Operator identifies the caller of a command in the audit log.
type Operator struct {
	Name      string // "" if it is not known
	Address   string // of the caller, "" if it is not known
	UserAgent string
}

// User is a user as operators see it. Times are RFC 3339 in UTC.
type User struct {
	ID            string       `json:"id"`
	Username      string       `json:"username"` // "" once deleted, as Email
	Email         string       `json:"email"`
	EmailVerified bool         `json:"email_verified"`
	CreatedAt     string       `json:"created_at"`
	DisabledAt    *string      `json:"disabled_at"`
	DeletedAt     *string      `json:"deleted_at"`
	HasPassword   bool         `json:"has_password"`
	Organizations []Membership `json:"organizations"` // by id
	// MustVerifyEmail is true while the account is locked by auth.require_verified_email.
	MustVerifyEmail bool `json:"must_verify_email,omitempty"`
	// SecondFactor is true if sign-ins need a code.
	SecondFactor bool `json:"second_factor,omitempty"`
	// Identities are the accounts at providers that sign in as this user.
	Identities []account.IdentityBody `json:"identities,omitempty"`
	// Remaining is set by a deletion. It has the ids of the organizations that count for the account, but belong to other users.
	Remaining []string `json:"remaining_organizations,omitempty"`
	// AffectedKeys is set if disabling the user has stopped keys.
	AffectedKeys *account.StoppedKeys `json:"affected_keys,omitempty"`
	// KeepSellerKeys is true if the user is disabled, but the user's keys in sellers keep working.
	KeepSellerKeys bool `json:"keep_seller_keys,omitempty"`
	// SellerKeys are the keys about which KeepSellerKeys decides. Only [Service.FindUserWithKeys] sets it.
	SellerKeys *account.StoppedKeys `json:"seller_keys,omitempty"`
	// SeenKeys is set if the user has been disabled, and has seen secrets that still work.
	SeenKeys *account.SeenKeys `json:"seen_keys,omitempty"`
}

// Membership is one organization of a user.
type Membership struct {
	ID       string  `json:"id"`
	Name     string  `json:"name"`
	Personal bool    `json:"personal"`
	Plan     *string `json:"plan"`
	Role     string  `json:"role"`
}

// OneTimePassword is the result of ResetPassword.
type OneTimePassword struct {
	UserID    string `json:"user_id"`
	Username  string `json:"username"`
	Password  string `json:"password"` // shown here only; "" if passwords are turned off
	ExpiresAt string `json:"expires_at"`
	// Links has a URL for each provider. Instead of using the password, the user can open one to link an identity.
	Links []string `json:"links,omitempty"`
	// Stays lists the identities and keys that still work.
	Stays account.StandingAccess `json:"stays"`
	// Unfinished says which parts of the cleanup have failed after the password was replaced.
	Unfinished []string `json:"unfinished,omitempty"`
}

// PlanChange is the result of SetPlan.
type PlanChange struct {
	OrganizationID string  `json:"organization_id"`
	Plan           *string `json:"plan"` // null: none, the layer's default
}

// RotatedKey is the signing key that a rotation made.
type RotatedKey struct {
	ID        string `json:"id"`
	Algorithm string `json:"algorithm"`
	SignsFrom string `json:"signs_from"` // the previous key signs until then
}

// event makes an audit event with an operator as its actor; detail is pairs of name and value.
func (o Operator) event(now time.Time, name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
	e := state.AuditEvent{
		ID: web.NewID(web.IDEvent, now), OrganizationID: organizationID, Event: name, ActorType: replica.KindOperator, ActorID: o.Name, SubjectType: subjectType, SubjectID: subjectID,
		IP: o.Address, UserAgent: web.Printable(o.UserAgent), Result: replica.ResultSuccess, At: now.UnixMilli(),
	}
	for i := 0; i+1 < len(detail); i += 2 {
		e.Detail = append(e.Detail, state.Pair{Name: detail[i], Value: detail[i+1]})
	}
	return e
}

// operatorError converts an error to a *web.Problem if it has a meaning for the caller.
func operatorError(err error) error {
	if errors.Is(err, errSigningKeys) {
		return web.NewProblem(http.StatusConflict, "conflict", "too many signing keys still verify tokens; try again when the oldest tokens have expired")
	}
	if p, listed := web.ProblemOf(err); listed {
		return p
	}
	return err
}

// operatorContext bounds what a call waits for.
func (s *Service) operatorContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, s.cfg.HandlerTimeout)
}

// commit proposes a command within the time that a call may wait.
func (s *Service) commit(ctx context.Context, cmd state.Command) (state.Result, error) {
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	return s.cfg.Cluster.Propose(ctx, cmd)
}

// lookUpUser finds a user by id, user name or e-mail address. The id comes first, because a user name can look like an id.
func (s *Service) lookUpUser(name string) (*state.User, error) {
	// Catch up, so that changes just made through another node are seen.
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return nil, err
	}
	if id := web.Trimmed(name); web.PlainID(id) {
		if user, err := s.cfg.State.User(id); user != nil || err != nil {
			return user, err
		}
	}
	user, err := s.cfg.Accounts.UserNamed(name)
	if err == nil && user == nil {
		return nil, web.NoSuchUser()
	}
	return user, err
}

// FindUser returns a user by id, user name or e-mail address. A deleted user is found only by id.
func (s *Service) FindUser(name string) (User, error) {
	user, err := s.lookUpUser(name)
	if err != nil {
		return User{}, operatorError(err)
	}
	return s.operatorUser(user)
}

func (s *Service) operatorUser(user *state.User) (User, error) {
	password, _ := password.Of(user, s.cfg.Clock()) // an expired one-time password does not count
	u := User{
		ID: user.ID, Username: user.Username, Email: user.Email, CreatedAt: web.FormatTime(user.CreatedAt), DisabledAt: web.TimeOrNull(user.DisabledAt),
		DeletedAt: web.TimeOrNull(user.DeletedAt), HasPassword: password != "", Organizations: []Membership{}, SecondFactor: user.FactorAt != 0,
		EmailVerified: user.EmailVerified, MustVerifyEmail: s.cfg.Auth.MustVerify(user), KeepSellerKeys: user.KeepSellerKeys,
	}
	identities, err := s.cfg.State.IdentitiesOf(user.ID)
	if err != nil {
		return u, err
	}
	for i := range identities {
		u.Identities = append(u.Identities, account.NewIdentityBody(&identities[i]))
	}
	memberships, err := s.cfg.State.MembershipsOf(user.ID)
	if err != nil {
		return u, err
	}
	for _, m := range memberships {
		org, err := s.cfg.State.Organization(m.OrganizationID)
		if err != nil {
			return u, err
		}
		if org != nil && org.DeletedAt == 0 {
			plan := s.cfg.Settings.Live().PlanName(org.Plan)
			u.Organizations = append(u.Organizations, Membership{org.ID, org.Name, org.Personal, web.TextOrNull(plan), m.Role})
		}
	}
	return u, nil
}

// maxNote bounds an operator's note, in bytes.
const maxNote = 500

// newOneTime returns a one-time password and its hash. It has its own deadline, so that a slow hash takes no time from the
// change that follows.
func (s *Service) newOneTime(ctx context.Context) (secret, hash string, err error) {
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	secret = password.NewOneTime()
	hash, err = s.cfg.Passwords.Hash(ctx, secret)
	return secret, hash, err
}

// ResetPassword replaces a user's password with a one-time password that is valid for a day. The sign-in that uses it must set
// a new password. All sessions end at once, and whatever cleanup selects is removed. Revoking many keys can take minutes.
func (s *Service) ResetPassword(ctx context.Context, by Operator, name string, cleanup account.Cleanup) (OneTimePassword, error) {
	user, err := s.lookUpUser(name)
	if err != nil {
		return OneTimePassword{}, operatorError(err)
	}
	if user.DisabledAt != 0 {
		return OneTimePassword{}, web.NewProblem(http.StatusConflict, "conflict", "the user is disabled; enable the user first")
	}
	secret, hash, err := s.newOneTime(ctx)
	if err != nil {
		return OneTimePassword{}, operatorError(err)
	}
	now := s.cfg.Clock()
	until := now.Add(password.OneTimeLife).UnixMilli()
	links, err := s.cfg.OneTimeLinks(user.ID, password.OneTimeHash(hash, until))
	if err != nil {
		return OneTimePassword{}, operatorError(err)
	}
	event := func(name, organizationID, subjectType, subjectID string, detail ...string) state.AuditEvent {
		return by.event(now, name, organizationID, subjectType, subjectID, detail...)
	}
	stays, err := s.cfg.Accounts.ChangePassword(ctx, account.PasswordChange{User: user, Cleanup: cleanup, Event: event, Set: state.SetPassword{
		UserID: user.ID, OldHash: user.PasswordHash, NewHash: password.OneTimeHash(hash, until), At: now.UnixMilli(),
		Audit: replica.InOrder(
			event("user.password_changed", user.PersonalOrg, replica.KindUser, user.ID, "one_time", "true"),
			event("session.ended", user.PersonalOrg, replica.KindUser, user.ID, "reason", account.EndPasswordChanged),
		),
	}})
	if err != nil {
		return OneTimePassword{}, operatorError(err)
	}
	// The previous password is gone, so nothing may keep the new one from the operator.
	made := OneTimePassword{UserID: user.ID, Username: user.Username, Password: secret, ExpiresAt: web.FormatTime(until), Links: links, Stays: stays}
	if s.cfg.Auth.NoPasswords {
		made.Password = ""
	}
	if stays.Unfinished {
		made.Unfinished = append(made.Unfinished, "some of the user's keys may still work")
	}
	// The factor goes last, so that the previous password never opens the account alone. The keys may have used up ctx.
	if cleanup.SecondFactor && s.removeFactor(context.WithoutCancel(ctx), by, user.ID) != nil {
		made.Unfinished = append(made.Unfinished, "the user may still have the second factor")
	}
	return made, nil
}

// removeFactor removes a user's second factor, if there is one.
func (s *Service) removeFactor(ctx context.Context, by Operator, userID string) error {
	user, err := s.cfg.State.User(userID)
	if err != nil || user == nil || user.FactorAt == 0 {
		return err
	}
	now := s.cfg.Clock()
	_, err = s.commit(ctx, state.SetSecondFactor{
		UserID: user.ID, OldFactorAt: user.FactorAt, At: now.UnixMilli(),
		Audit: []state.AuditEvent{by.event(now, account.EventFactorRemoved, user.PersonalOrg, replica.KindUser, user.ID)},
	})
	return err
}

func errNoPasswords() *web.Problem {
	return web.NewProblem(http.StatusConflict, "conflict", "auth.passwords is false, so users sign in only through a provider; `sluice user set-password` prints a one-time link")
}

// SetPlan assigns a configured plan to an organization. An empty plan removes the assignment.
func (s *Service) SetPlan(ctx context.Context, by Operator, organizationID, plan string) (PlanChange, error) {
	set := s.cfg.Settings.Live()
	if plan = set.PlanName(plan); plan != "" && !set.HasPlan(plan) {
		return PlanChange{}, web.Invalid("plan", s.noSuchPlan())
	}
	if !web.PlainID(organizationID) {
		return PlanChange{}, web.NotFound()
	}
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return PlanChange{}, operatorError(err)
	}
	org, err := organization.Read(s.cfg.State, organizationID)
	if err != nil {
		return PlanChange{}, err
	}
	if org == nil || org.DeletedAt != 0 {
		return PlanChange{}, errNoSuchOrganization()
	}
	if ctx, err = s.withOrganization(ctx, by, org.ID); err != nil {
		return PlanChange{}, operatorError(err)
	}
	now := s.cfg.Clock()
	_, err = s.commit(ctx, state.SetPlan{
		OrganizationID: org.ID, Plan: set.StoredPlan(plan), At: now.UnixMilli(),
		Audit: []state.AuditEvent{by.event(now, "organization.plan_changed", org.ID, replica.KindOrganization, org.ID, "from", set.PlanName(org.Plan), "plan", plan)},
	})
	if err != nil {
		return PlanChange{}, operatorError(err)
	}
	return PlanChange{OrganizationID: org.ID, Plan: web.TextOrNull(plan)}, nil
}

// noSuchPlan names the plans that there are.
func (s *Service) noSuchPlan() string {
	plans := s.cfg.Settings.Live().Plans()
	if len(plans) == 0 {
		return "is unknown: the settings in force have no plans; `sluice settings apply` adds some"
	}
	return "is unknown: the settings in force have " + strings.Join(plans, ", ")
}

// PutSettings stores a new version of the live settings. changes describes the differences for the audit log. It returns once
// this node has applied the version. If the version number is not the next one, it returns a *state.Refusal with CodeConflict.
func (s *Service) PutSettings(ctx context.Context, by Operator, settings state.Settings, changes string) error {
	now := s.cfg.Clock()
	settings.AppliedAt, settings.Address = now.UnixMilli(), by.Address
	name := "policy.applied"
	var detail []string
	if settings.Rollback {
		name = "policy.rolled_back"
		detail = append(detail, "restores", strconv.FormatUint(settings.Restores, 10))
	}
	digest := sha256.Sum256([]byte(settings.Text))
	detail = append(detail, "sha256", hex.EncodeToString(digest[:]), "changes", changes, "node", s.cfg.NodeID)
	_, err := s.commit(ctx, state.PutSettings{
		Settings: settings,
		Audit:    []state.AuditEvent{by.event(now, name, "", replica.KindSettings, strconv.FormatUint(settings.Version, 10), detail...)},
	})
	if replica.RefusedWith(err, state.CodeConflict) {
		return err
	}
	return operatorError(err)
}

// RotateSigningKey replaces the signing key now, whatever the schedule says. The new one signs after KeyLead; tokens of
// the old one verify until they end. A key that does not sign yet can be replaced too. It is refused if too many keys verify
// already.
func (s *Service) RotateSigningKey(ctx context.Context, by Operator) (RotatedKey, error) {
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return RotatedKey{}, operatorError(err)
	}
	s.upkeep.mu.Lock()
	defer s.upkeep.mu.Unlock()
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	key, err := s.rotateSigningKey(ctx, &by)
	if err != nil {
		return RotatedKey{}, operatorError(err)
	}
	return RotatedKey{ID: key.ID, Algorithm: key.Algorithm, SignsFrom: web.FormatTime(key.SignsFrom)}, nil
}

// AuditPage is one page of the audit log.
type AuditPage = Page[replica.AuditEntry]

// AuditLog lists audit events, newest first. query takes the filters of the public endpoint. Without organization_id it lists
// all events, including those that belong to no organization.
func (s *Service) AuditLog(query func(name string) string) (AuditPage, error) {
	cursors := web.NewCursors("operators' audit log", query("organization_id"), organization.AuditQuery, query)
	limit, before, err := cursors.Read(query)
	if err != nil {
		return AuditPage{}, err
	}
	filter, wrong := organization.ReadAuditFilter(query)
	if err := web.InvalidFields(wrong); err != nil {
		return AuditPage{}, err
	}
	if err := s.cfg.Cluster.CatchUp(); err != nil && !errors.Is(err, state.ErrUnavailable) {
		return AuditPage{}, operatorError(err)
	}
	events, next, err := s.cfg.State.Audit(filter, before, limit)
	if err != nil {
		return AuditPage{}, err
	}
	page := AuditPage{Data: make([]replica.AuditEntry, 0, len(events)), NextCursor: cursors.Cursor(next)}
	for i := range events {
		page.Data = append(page.Data, replica.NewAuditEntry(&events[i]))
	}
	return page, nil
}
