package operator

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/account/organization"
	"sluice/authapi/billing/owner"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Page is one page of a list for operators.
type Page[T any] struct {
	Data       []T     `json:"data"`
	NextCursor *string `json:"next_cursor"`
}

// Organization is an organization as operators see it. Times are RFC 3339 in UTC.
type Organization struct {
	ID         string         `json:"id"`
	Name       string         `json:"name"`
	Personal   bool           `json:"personal"`
	Plan       *string        `json:"plan"`
	CreatedAt  string         `json:"created_at"`
	DeletedAt  *string        `json:"deleted_at"`
	Metadata   state.Metadata `json:"metadata"`
	Seller     bool           `json:"seller"`
	DisabledAt *string        `json:"disabled_at"`
	// Overrides is nil if there are none, and includes expired ones. It is a pointer, so that an Organization stays comparable.
	Overrides *[]owner.Override `json:"overrides"`
	// Storage is nil for a seller, and in the answers of the commands about sellers.
	Storage *Storage `json:"storage,omitempty"`
}

// Session is a live session of a user.
type Session struct {
	ID          string  `json:"id"`
	UserID      string  `json:"user_id"`
	CreatedAt   string  `json:"created_at"`
	RefreshedAt string  `json:"refreshed_at"`
	ExpiresAt   string  `json:"expires_at"`
	UserAgent   *string `json:"user_agent"`
	IP          *string `json:"ip"`
}

// listForOperator makes one page of what read returns, in the order of key. of is the id of the list's owner, or "" for a
// global list.
func listForOperator[E, T any](s *Service, list, of string, query func(name string) string, read func(after string, limit int) ([]E, error),
	key func(e *E) string, texts func(e *E) []string, show func(e *E) (T, error),
) (page Page[T], err error) {
	cursors := web.NewCursors("operators' "+list, of, append([]string{"search"}, organization.KeyFilterQuery...), query)
	limit, after, err := cursors.Read(query)
	if err != nil {
		return page, err
	}
	if err := s.cfg.Cluster.CatchUp(); err != nil && !errors.Is(err, state.ErrUnavailable) {
		return page, operatorError(err)
	}
	found, next, err := search(query("search"), after, limit, read, key, texts)
	if err != nil {
		return page, err
	}
	page.NextCursor = cursors.Cursor(next)
	page.Data = make([]T, 0, len(found))
	for i := range found {
		shown, err := show(&found[i])
		if err != nil {
			return page, err
		}
		page.Data = append(page.Data, shown)
	}
	return page, nil
}

// ListUsers lists the users that are not deleted, the oldest first. query has search, limit and cursor.
func (s *Service) ListUsers(query func(name string) string) (Page[User], error) {
	return listForOperator(s, "users", "", query, s.cfg.State.Users, func(u *state.User) string { return u.ID },
		func(u *state.User) []string { return unlessDeleted(u.DeletedAt, u.ID, u.Username, u.Email) }, s.operatorUser)
}

// ListOrganizations lists the organizations that are not deleted: the default one, then the oldest first. query has search, limit and cursor.
// With largest=true, it lists those that take room instead, the largest account first.
func (s *Service) ListOrganizations(query func(name string) string) (Page[Organization], error) {
	switch query("largest") {
	case "":
	case "true":
		return s.listLargest(query)
	default:
		return Page[Organization]{}, web.Invalid("largest", "must be true, or left out")
	}
	read := func(after string, limit int) ([]state.Organization, error) {
		return organization.ReadPage(s.cfg.State, after, limit)
	}
	return listForOperator(s, "organizations", "", query, read, func(o *state.Organization) string { return o.ID },
		func(o *state.Organization) []string { return unlessDeleted(o.DeletedAt, o.ID, o.Name) }, s.showOrganization)
}

// unlessDeleted returns the texts in which a search looks. A deleted record has none, so that no list shows it.
func unlessDeleted(deletedAt int64, texts ...string) []string {
	if deletedAt != 0 {
		return nil
	}
	return texts
}

func (s *Service) showOrganization(o *state.Organization) (shown Organization, err error) {
	shown = s.newOrganization(o)
	shown.Storage, err = s.storageOf(o)
	return shown, err
}

func (s *Service) newOrganization(o *state.Organization) Organization {
	names := s.cfg.Settings.Live().Names
	created := cmp.Or(o.CreatedAt, s.cfg.Clock().UnixMilli()) // the default organization has no time until it is stored
	plan := web.TextOrNull(names.PlanName(o.Plan))
	shown := Organization{
		ID: o.ID, Name: o.Name, Personal: o.Personal, Plan: plan, CreatedAt: web.FormatTime(created), DeletedAt: web.TimeOrNull(o.DeletedAt),
		Metadata: o.Metadata, Seller: o.Seller, DisabledAt: web.TimeOrNull(o.DisabledAt),
	}
	if o.Overrides != "" {
		shown.Overrides = new(owner.ShowOverrides(names, o.Overrides, time.Time{}))
	}
	return shown
}

// ListSessions lists the live sessions of a user, the oldest first.
func (s *Service) ListSessions(name string) (Page[Session], error) {
	page := Page[Session]{Data: []Session{}}
	user, err := s.lookUpUser(name)
	if err != nil {
		return page, operatorError(err)
	}
	sessions, err := s.cfg.State.SessionsOf(user.ID)
	for _, x := range sessions {
		x.ExpiresAt = s.cfg.Auth.SessionExpiry(&x)
		page.Data = append(page.Data, Session{
			ID: x.ID, UserID: x.UserID, CreatedAt: web.FormatTime(x.CreatedAt), RefreshedAt: web.FormatTime(x.RefreshedAt), ExpiresAt: web.FormatTime(x.ExpiresAt),
			UserAgent: web.TextOrNull(x.UserAgent), IP: web.TextOrNull(x.Address),
		})
	}
	return page, err
}

// EndSession ends one session. note goes into the audit log and may be "".
func (s *Service) EndSession(ctx context.Context, by Operator, id, note string) error {
	if err := checkNote(note); err != nil {
		return err
	}
	if err := s.cfg.Cluster.CatchUpToWrite(); err != nil {
		return operatorError(err)
	}
	session, err := s.cfg.State.Session(id)
	if err != nil {
		return err
	}
	if session == nil || session.EndedAt != 0 {
		return web.NewProblem(http.StatusNotFound, "not_found", "there is no such session, or it has ended")
	}
	user, err := s.cfg.State.User(session.UserID)
	if err != nil || user == nil {
		return err
	}
	now := s.cfg.Clock()
	_, err = s.commit(ctx, state.EndSession{
		SessionID: id, UserID: session.UserID, At: now.UnixMilli(), Reason: account.EndRevoked,
		Audit: []state.AuditEvent{by.event(now, "session.ended", user.PersonalOrg, replica.KindSession, id, noted(note, "reason", account.EndRevoked)...)},
	})
	return operatorError(err)
}

func checkNote(note string) error {
	if len(note) > maxNote {
		return web.Invalid("note", "must have at most 500 bytes")
	}
	return nil
}

// noted adds a note to the details of an event.
func noted(note string, detail ...string) []string {
	if note != "" {
		detail = append(detail, "note", note)
	}
	return detail
}
