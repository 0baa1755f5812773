package rules

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func registerUser(b *Batch, c state.RegisterUser) state.Result { return registerTaking(b, c, nil) }

// registerTaking is registerUser for a user who gets the address of holder. holder is nil if the address is free.
func registerTaking(b *Batch, c state.RegisterUser, holder *state.User) state.Result {
	if result, ok := replayed(b, c.Idempotency); ok {
		return result
	}
	user, org := c.User, c.Organization
	if !validID(user.ID) || !validName(user.Username) || !validName(user.Email) || !validID(org.ID) {
		return refuse(state.CodeInvalid)
	}
	if c.Session.ID != "" && (!validSession(c.Session) || c.Session.UserID != user.ID) {
		return refuse(state.CodeInvalid)
	}
	switch {
	case b.has(record.UserName.Key(user.Username)), b.has(record.PastNameKey(user.Username)):
		return refuse(state.CodeUsernameTaken)
	case holder == nil && b.has(record.UserEmail.Key(user.Email)):
		return refuse(state.CodeEmailTaken)
	case b.has(record.User.Key(user.ID)), b.has(record.Org.Key(org.ID)),
		c.Session.ID != "" && b.has(record.Session.Key(c.Session.ID)):
		return refuse(state.CodeConflict)
	}
	if holder != nil {
		holder.Email = ""
		b.store(record.User.Key(holder.ID), holder)
		b.touch(state.OnAccount(holder.ID))
	}
	PutUser(b, &user)
	addOrg(b, org, user.ID)
	if c.Session.ID != "" {
		PutSession(b, c.Session)
	}
	audit(b, c.Audit)
	rememberAnswer(b, c.Idempotency)
	return state.Result{ExpiresAt: c.Session.ExpiresAt}
}

// PutUser stores a user with the index entries for name and e-mail address. It checks nothing.
func PutUser(b *Batch, user *state.User) {
	b.store(record.User.Key(user.ID), user)
	b.put(record.UserName.Key(user.Username), []byte(user.ID))
	b.put(record.UserEmail.Key(user.Email), []byte(user.ID))
}

// addOrg stores an organization with its owner.
func addOrg(b *Batch, org state.Organization, owner string) {
	if org.Metadata != "" {
		putMetadata(b, org.ID, org.Metadata)
		org.Metadata = ""
	}
	b.store(record.Org.Key(org.ID), org)
	PutMembership(b, &state.Membership{
		OrganizationID: org.ID,
		UserID:         owner,
		Role:           state.RoleOwner,
		CreatedAt:      org.CreatedAt,
	})
}

func createOrg(b *Batch, c state.CreateOrg) state.Result {
	if result, ok := replayed(b, c.Idempotency); ok {
		return result
	}
	if c.Actor != nil {
		if code := checkOrgMaker(b, *c.Actor, c.OwnerID); code != "" {
			return refuse(code)
		}
	}
	switch {
	case !validID(c.Organization.ID) || !validName(c.Organization.Name) || len(c.Organization.Metadata) > maxMetadata:
		return refuse(state.CodeInvalid)
	case activeUser(b, c.OwnerID) == nil:
		return refuse(state.CodeNotFound)
	case b.has(record.Org.Key(c.Organization.ID)):
		return refuse(state.CodeConflict)
	case b.level() >= 3 && len(membershipsOf(b, c.OwnerID)) >= maxMemberships:
		return refuse(state.CodeMembershipLimit)
	}
	addOrg(b, c.Organization, c.OwnerID)
	if c.Organization.Plan != "" { // it may be the owner's most generous one
		b.touch(state.OnAccount(c.OwnerID))
	}
	audit(b, c.Audit)
	rememberAnswer(b, c.Idempotency)
	return state.Result{}
}

func validSession(s state.Session) bool {
	return validID(s.ID) && validID(s.UserID) && s.EndedAt == 0 && len(s.RefreshHash) <= record.HashSize && len(s.PreviousHash) <= record.HashSize
}

// PutSession stores a new session with its index entries. It checks nothing.
func PutSession(b *Batch, s state.Session) {
	s.UserAgent, s.Address = clip(s.UserAgent, maxAgent), clip(s.Address, maxAddress)
	saveSession(b, nil, &s)
}

// saveSession stores a session and its index entries; old is what it was before, nil for a new one.
func saveSession(b *Batch, old, s *state.Session) {
	b.store(record.Session.Key(s.ID), s)
	if old == nil {
		b.put(record.UserSession.Pair(s.UserID, s.ID), nil)
	}
	if s.EndedAt != 0 {
		b.delete(record.UserSession.Pair(s.UserID, s.ID))
	}
	if old != nil && sessionEnd(old) != sessionEnd(s) {
		b.delete(record.SessionEnd.Timed(sessionEnd(old), s.ID))
	}
	if old == nil || sessionEnd(old) != sessionEnd(s) {
		b.put(record.SessionEnd.Timed(sessionEnd(s), s.ID), nil)
	}
}

// sessionEnd is the time after which a session is of no use.
func sessionEnd(s *state.Session) int64 {
	if s.EndedAt != 0 {
		return s.EndedAt
	}
	return s.ExpiresAt
}

// endOne ends a live session.
func endOne(b *Batch, s *state.Session, at int64, reason string) {
	old := *s
	s.EndedAt, s.EndReason = max(at, 1), clip(reason, maxReason)
	saveSession(b, &old, s)
	b.touch(state.OnRecord(s.ID))
}

// openIDs lists the ids of a user's sessions that have not ended, expired ones too, ascending.
func openIDs(b *Batch, user string) []string {
	prefix := record.UserSession.Pair(user, "")
	records := b.scan(prefix, prefix, maxSessions+1)
	ids := make([]string, 0, len(records))
	for _, r := range records {
		ids = append(ids, string(r.key[len(prefix):]))
	}
	return ids
}

// openSessions loads the sessions of openIDs.
func openSessions(b *Batch, ids []string) []state.Session {
	sessions := make([]state.Session, 0, len(ids))
	for _, id := range ids {
		if s := load[state.Session](b, record.Session.Key(id)); s != nil && s.EndedAt == 0 {
			sessions = append(sessions, *s)
		}
	}
	return sessions
}

func createSession(b *Batch, c state.CreateSession) state.Result {
	if !validSession(c.Session) {
		return refuse(state.CodeInvalid)
	}
	user := activeUser(b, c.Session.UserID)
	if user == nil || c.PasswordHash != "" && user.PasswordHash != c.PasswordHash {
		return refuse(state.CodeNotFound)
	}
	if b.has(record.Session.Key(c.Session.ID)) {
		return refuse(state.CodeConflict)
	}
	limit := c.MaxSessions
	if limit <= 0 || limit > maxSessions {
		limit = maxSessions
	}
	count := 0
	if ids := openIDs(b, user.ID); len(ids) >= limit {
		count = makeRoom(b, openSessions(b, ids), limit, c.Session.CreatedAt)
	}
	PutSession(b, c.Session)
	audit(b, c.Audit)
	return state.Result{Count: count, ExpiresAt: c.Session.ExpiresAt}
}

func startSession(b *Batch, c state.StartSession) state.Result {
	var result state.Result
	switch {
	case c.ByPassword != nil && c.ByIdentity == nil:
		result = createSession(b, *c.ByPassword)
	case c.ByIdentity != nil && c.ByPassword == nil:
		result = signInByIdentity(b, *c.ByIdentity)
	default:
		return refuse(state.CodeInvalid)
	}
	if result.Refused == "" && result.Count > 0 {
		events := slices.Clone(c.Replaced)
		for i := range events {
			events[i].Detail = append(slices.Clip(events[i].Detail), state.Pair{Name: "sessions", Value: strconv.Itoa(result.Count)})
		}
		audit(b, events)
	}
	return result
}

// makeRoom ends the oldest live sessions so that one more makes limit, and returns how many. Expired ones are not counted; they
// end only if the list of open ones is full.
func makeRoom(b *Batch, open []state.Session, limit int, at int64) int {
	expired := func(s state.Session) bool { return s.ExpiresAt <= b.at.Time }
	if len(open) >= maxSessions {
		for i := range open {
			if expired(open[i]) {
				endOne(b, &open[i], open[i].ExpiresAt, "expired")
			}
		}
	}
	live := slices.DeleteFunc(open, expired)
	slices.SortFunc(live, func(x, y state.Session) int {
		return cmp.Or(cmp.Compare(x.CreatedAt, y.CreatedAt), cmp.Compare(x.ID, y.ID))
	})
	count := 0
	for ; len(live)-count >= limit; count++ {
		endOne(b, &live[count], at, "too_many_sessions")
	}
	return count
}

func refreshSession(b *Batch, c state.RefreshSession) state.Result {
	result := spendToken(b, c)
	if result.Refused != "" || result.Outcome == state.OutcomeReused {
		return result
	}
	s := load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.OrganizationID == "" && c.OrganizationID == "" {
		return result
	}
	user, org := activeUser(b, s.UserID), cmp.Or(c.OrganizationID, s.OrganizationID)
	if user == nil || !validID(org) || membership(b, org, user.ID) == nil {
		return refuse(state.CodeNotFound)
	}
	if org == user.PersonalOrg {
		org = ""
	}
	if org != s.OrganizationID {
		s.OrganizationID = org
		b.store(record.Session.Key(s.ID), s)
		audit(b, c.ChoiceAudit)
	}
	return result
}

// spendToken is the part of refreshSession that concerns the refresh token.
func spendToken(b *Batch, c state.RefreshSession) state.Result {
	if len(c.PresentedHash) != record.HashSize || len(c.SuccessorHash) != record.HashSize {
		return refuse(state.CodeInvalid)
	}
	s := load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.EndedAt != 0 || s.ExpiresAt <= c.At || activeUser(b, s.UserID) == nil {
		return refuse(state.CodeSessionEnded)
	}
	switch {
	case bytes.Equal(c.PresentedHash, s.RefreshHash):
		old := *s
		if b.level() >= 3 {
			spend(s, c.At, c.GraceMillis)
		}
		s.PreviousHash, s.RefreshHash = s.RefreshHash, c.SuccessorHash
		s.RefreshedAt, s.ExpiresAt = c.At, c.ExpiresAt
		s.Generation++
		saveSession(b, &old, s)
		if s.ExpiresAt < old.ExpiresAt {
			b.touch(state.OnRecord(s.ID))
		}
		return state.Result{Outcome: state.OutcomeRotated, ExpiresAt: s.ExpiresAt}
	case c.GraceMillis > 0 && len(s.PreviousHash) > 0 && bytes.Equal(c.PresentedHash, s.PreviousHash) &&
		bytes.Equal(c.SuccessorHash, s.RefreshHash) && c.At-s.RefreshedAt <= c.GraceMillis:
		return state.Result{Outcome: state.OutcomeReplayed, ExpiresAt: s.ExpiresAt}
	case b.level() >= 3 && c.GraceMillis > 0 && c.Generation > 0 && spentWithin(s, c.Generation-1, c.At, c.GraceMillis):
		return state.Result{Outcome: state.OutcomeReplayed, ExpiresAt: s.ExpiresAt, Count: int(s.Generation - c.Generation)}
	}
	endOne(b, s, c.At, "token_reused")
	audit(b, c.ReuseAudit)
	return state.Result{Outcome: state.OutcomeReused}
}

func endSession(b *Batch, c state.EndSession) state.Result {
	s := load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.UserID != c.UserID {
		return refuse(state.CodeNotFound)
	}
	if s.EndedAt != 0 {
		return state.Result{}
	}
	endOne(b, s, c.At, c.Reason)
	audit(b, c.Audit)
	return state.Result{Count: 1}
}

// endAll ends a user's open sessions but one; the number counts those that had not expired.
func endAll(b *Batch, user, except string, at int64, reason string) int {
	count := 0
	for _, s := range openSessions(b, openIDs(b, user)) {
		if s.ID == except {
			continue
		}
		if s.ExpiresAt > b.at.Time {
			count++
		}
		endOne(b, &s, at, reason)
	}
	return count
}

func endSessions(b *Batch, c state.EndSessions) state.Result {
	if !validID(c.UserID) {
		return refuse(state.CodeInvalid)
	}
	count := endAll(b, c.UserID, c.ExceptID, c.At, c.Reason)
	audit(b, c.Audit)
	return state.Result{Count: count}
}

func setPassword(b *Batch, c state.SetPassword) state.Result {
	user := activeUser(b, c.UserID)
	switch {
	case user == nil:
		return refuse(state.CodeNotFound)
	case user.PasswordHash != c.OldHash:
		return refuse(state.CodeConflict)
	case len(c.NewHash) > maxName:
		return refuse(state.CodeInvalid)
	}
	user.PasswordHash = c.NewHash
	b.store(record.User.Key(user.ID), user)
	count := endAll(b, user.ID, c.KeepSessionID, c.At, "password_changed")
	b.touch(state.OnAccount(user.ID))
	audit(b, c.Audit)
	return state.Result{Count: count}
}
