package rules

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func registerUser(b *batch.Batch, c state.RegisterUser) state.Result {
	return registerTaking(b, c, nil)
}

// registerTaking is registerUser for a user who gets the address of holder. If holder is nil, the address must be available.
func registerTaking(b *batch.Batch, c state.RegisterUser, holder *state.User) state.Result {
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	user, org := c.User, c.Organization
	if !batch.ValidID(user.ID) || !validName(user.Username) || !validName(user.Email) || !batch.ValidID(org.ID) {
		return batch.Refuse(state.CodeInvalid)
	}
	if c.Session.ID != "" && (!validSession(c.Session) || c.Session.UserID != user.ID) {
		return batch.Refuse(state.CodeInvalid)
	}
	switch {
	case b.Has(record.UserName.Key(user.Username)), b.Has(record.PastNameKey(user.Username)):
		return batch.Refuse(state.CodeUsernameTaken)
	case holder == nil && !emailAvailable(b, user.Email, c.Take):
		return batch.Refuse(state.CodeEmailTaken)
	case b.Has(record.User.Key(user.ID)), b.Has(record.Org.Key(org.ID)),
		c.Session.ID != "" && b.Has(record.Session.Key(c.Session.ID)):
		return batch.Refuse(state.CodeConflict)
	}
	if holder != nil {
		loseEmail(b, holder)
	}
	takeEmail(b, user.Email, c.Take)
	addUser(b, user, org, user.Unclaimed)
	if c.Session.ID != "" {
		PutSession(b, c.Session)
	}
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{ExpiresAt: c.Session.ExpiresAt}
}

// addUser stores a new user with the personal organization. origin is for User.Origin.
func addUser(b *batch.Batch, user state.User, org state.Organization, origin string) {
	if b.Level() >= state.Level16 {
		user.Origin = origin
	}
	PutUser(b, &user)
	addOrg(b, org, user.ID)
	if user.EmailVerified {
		markVerified(b, &user)
	}
}

// PutUser stores a user with the index entries for name and e-mail address. It checks nothing.
func PutUser(b *batch.Batch, user *state.User) {
	b.Store(record.User.Key(user.ID), user)
	b.Put(record.UserName.Key(user.Username), []byte(user.ID))
	if user.Email != "" {
		b.Put(record.UserEmail.Key(user.Email), []byte(user.ID))
	}
}

// addOrg stores an organization with its owner.
func addOrg(b *batch.Batch, org state.Organization, owner string) {
	if org.Metadata != "" {
		putMetadata(b, org.ID, org.Metadata)
		org.Metadata = ""
	}
	b.Store(record.Org.Key(org.ID), org)
	PutMembership(b, &state.Membership{
		OrganizationID: org.ID,
		UserID:         owner,
		Role:           state.RoleOwner,
		CreatedAt:      org.CreatedAt,
	})
}

func createOrg(b *batch.Batch, c state.CreateOrg) state.Result {
	if c.Actor != nil && isRepair(b, *c.Actor) {
		return createEmptyOrg(b, c)
	}
	if result, ok := batch.Replayed(b, c.Idempotency); ok {
		return result
	}
	if c.Actor != nil {
		if code := checkOrgMaker(b, *c.Actor, c.OwnerID); code != "" {
			return batch.Refuse(code)
		}
	}
	switch {
	case !batch.ValidID(c.Organization.ID) || !validName(c.Organization.Name) || len(c.Organization.Metadata) > maxMetadata:
		return batch.Refuse(state.CodeInvalid)
	case activeUser(b, c.OwnerID) == nil:
		return batch.Refuse(state.CodeNotFound)
	case b.Has(record.Org.Key(c.Organization.ID)):
		return batch.Refuse(state.CodeConflict)
	case b.Level() >= boundedMembershipsLevel && len(membershipsOf(b, c.OwnerID)) >= maxMemberships:
		return batch.Refuse(state.CodeMembershipLimit)
	}
	if c.Actor != nil && c.Actor.KeyID != "" && b.Level() >= tenantsOfOrganizationsLevel {
		c.Organization.CountsFor = liveOrg(b, orgOfKey(b, c.Actor.KeyID)).Tenant()
		if !mayImpose(b, &c.Organization, c.OwnerID) {
			return batch.Refuse(state.CodeMembershipLimit)
		}
	}
	addOrg(b, c.Organization, c.OwnerID)
	if c.Organization.Plan != "" { // it may be the owner's most generous one
		b.Touch(state.OnAccount(c.OwnerID))
	}
	batch.Audit(b, c.Audit)
	batch.RememberAnswer(b, c.Idempotency)
	return state.Result{}
}

func validSession(s state.Session) bool {
	return batch.ValidID(s.ID) && batch.ValidID(s.UserID) && s.EndedAt == 0 && len(s.RefreshHash) <= record.HashSize && len(s.PreviousHash) <= record.HashSize
}

// PutSession stores a new session with its index entries. It checks nothing.
func PutSession(b *batch.Batch, s state.Session) {
	s.UserAgent, s.Address = clip(s.UserAgent, maxAgent), clip(s.Address, maxAddress)
	saveSession(b, nil, &s)
}

// saveSession stores a session and its index entries; old is what it was before, nil for a new one.
func saveSession(b *batch.Batch, old, s *state.Session) {
	b.Store(record.Session.Key(s.ID), s)
	if old == nil {
		b.Put(record.UserSession.Pair(s.UserID, s.ID), nil)
	}
	if s.EndedAt != 0 {
		b.Delete(record.UserSession.Pair(s.UserID, s.ID))
	}
	if old != nil && sessionEnd(old) != sessionEnd(s) {
		b.Delete(record.SessionEnd.Timed(sessionEnd(old), s.ID))
	}
	if old == nil || sessionEnd(old) != sessionEnd(s) {
		b.Put(record.SessionEnd.Timed(sessionEnd(s), s.ID), nil)
	}
}

// sessionEnd is the time after which a session is of no use.
func sessionEnd(s *state.Session) int64 {
	return cmp.Or(s.EndedAt, s.ExpiresAt)
}

// endOne ends a live session.
func endOne(b *batch.Batch, s *state.Session, at int64, reason string) {
	old := *s
	s.EndedAt, s.EndReason = max(at, 1), clip(reason, maxReason)
	if b.Level() >= smallerRecordsLevel { // only live sessions need these, and one entry may end a thousand
		s.UserAgent, s.Spent = "", nil
	}
	saveSession(b, &old, s)
	b.Touch(state.OnRecord(s.ID))
}

// openIDs lists the ids of a user's sessions that have not ended, expired ones too, ascending.
func openIDs(b *batch.Batch, user string) []string {
	return idsUnder(b, record.UserSession.Pair(user, ""), maxSessions+1)
}

// openSessions loads the sessions of openIDs.
func openSessions(b *batch.Batch, ids []string) []state.Session {
	sessions := make([]state.Session, 0, len(ids))
	for _, id := range ids {
		if s := batch.Load[state.Session](b, record.Session.Key(id)); s != nil && s.EndedAt == 0 {
			sessions = append(sessions, *s)
		}
	}
	return sessions
}

func createSession(b *batch.Batch, c state.CreateSession) state.Result {
	if !validSession(c.Session) {
		return batch.Refuse(state.CodeInvalid)
	}
	user := activeUser(b, c.Session.UserID)
	if user == nil || c.PasswordHash != "" && user.PasswordHash != c.PasswordHash {
		return batch.Refuse(state.CodeNotFound)
	}
	if b.Has(record.Session.Key(c.Session.ID)) {
		return batch.Refuse(state.CodeConflict)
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
	batch.Audit(b, c.Audit)
	return state.Result{Count: count, ExpiresAt: c.Session.ExpiresAt}
}

func startSession(b *batch.Batch, c state.StartSession) state.Result {
	var result state.Result
	var userID string
	switch {
	case c.ByPassword != nil && c.ByIdentity == nil:
		result, userID = createSession(b, *c.ByPassword), c.ByPassword.Session.UserID
	case c.ByIdentity != nil && c.ByPassword == nil:
		result, userID = signInByIdentity(b, *c.ByIdentity), c.ByIdentity.Session.UserID
	default:
		return batch.Refuse(state.CodeInvalid)
	}
	if user := activeUser(b, userID); user != nil && user.FactorAt != c.FactorAt {
		return batch.Refuse(state.CodeNotFound)
	}
	if result.Refused == "" && result.Count > 0 {
		events := slices.Clone(c.Replaced)
		for i := range events {
			events[i].Detail = append(slices.Clip(events[i].Detail), state.Pair{Name: "sessions", Value: strconv.Itoa(result.Count)})
		}
		batch.Audit(b, events)
	}
	return result
}

// makeRoom ends live sessions so that one more makes limit, and returns how many. It ends those that were refreshed longest ago,
// or the oldest below level 6. Expired ones are not counted; they end only if the list of open ones is full.
func makeRoom(b *batch.Batch, open []state.Session, limit int, at int64) int {
	expired := func(s state.Session) bool { return s.ExpiresAt <= b.At.Time }
	if len(open) >= maxSessions {
		for i := range open {
			if expired(open[i]) {
				endOne(b, &open[i], open[i].ExpiresAt, "expired")
			}
		}
	}
	live := slices.DeleteFunc(open, expired)
	byRefresh := b.Level() >= sessionsByRefreshLevel
	slices.SortFunc(live, func(x, y state.Session) int {
		if byRefresh && x.RefreshedAt != y.RefreshedAt {
			return cmp.Compare(x.RefreshedAt, y.RefreshedAt)
		}
		return cmp.Or(cmp.Compare(x.CreatedAt, y.CreatedAt), cmp.Compare(x.ID, y.ID))
	})
	count := 0
	for ; len(live)-count >= limit; count++ {
		endOne(b, &live[count], at, "too_many_sessions")
	}
	return count
}

func refreshSession(b *batch.Batch, c state.RefreshSession) state.Result {
	result := spendToken(b, c)
	if result.Refused != "" || result.Outcome == state.OutcomeReused {
		return result
	}
	s := batch.Load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.OrganizationID == "" && c.OrganizationID == "" {
		return result
	}
	user, org := activeUser(b, s.UserID), cmp.Or(c.OrganizationID, s.OrganizationID)
	if user == nil || !batch.ValidID(org) || membership(b, org, user.ID) == nil {
		return batch.Refuse(state.CodeNotFound)
	}
	if org == user.PersonalOrg {
		org = ""
	}
	if org != s.OrganizationID {
		s.OrganizationID = org
		b.Store(record.Session.Key(s.ID), s)
		batch.Audit(b, c.ChoiceAudit)
	}
	return result
}

// spendToken is the part of refreshSession that concerns the refresh token.
func spendToken(b *batch.Batch, c state.RefreshSession) state.Result {
	if len(c.PresentedHash) != record.HashSize || len(c.SuccessorHash) != record.HashSize {
		return batch.Refuse(state.CodeInvalid)
	}
	s := batch.Load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.EndedAt != 0 || s.ExpiresAt <= c.At || activeUser(b, s.UserID) == nil {
		return batch.Refuse(state.CodeSessionEnded)
	}
	switch {
	case bytes.Equal(c.PresentedHash, s.RefreshHash):
		old := *s
		if b.Level() >= spentTokensLevel {
			spend(s, c.At, c.GraceMillis)
		}
		s.PreviousHash, s.RefreshHash = s.RefreshHash, c.SuccessorHash
		s.RefreshedAt, s.ExpiresAt = c.At, c.ExpiresAt
		s.Generation++
		saveSession(b, &old, s)
		if s.ExpiresAt < old.ExpiresAt {
			b.Touch(state.OnRecord(s.ID))
		}
		return state.Result{Outcome: state.OutcomeRotated, ExpiresAt: s.ExpiresAt}
	case c.GraceMillis > 0 && len(s.PreviousHash) > 0 && bytes.Equal(c.PresentedHash, s.PreviousHash) &&
		bytes.Equal(c.SuccessorHash, s.RefreshHash) && c.At-s.RefreshedAt <= c.GraceMillis:
		return state.Result{Outcome: state.OutcomeReplayed, ExpiresAt: s.ExpiresAt}
	case b.Level() >= spentTokensLevel && c.GraceMillis > 0 && c.Generation > 0 && spentWithin(s, c.Generation-1, c.At, c.GraceMillis):
		return state.Result{Outcome: state.OutcomeReplayed, ExpiresAt: s.ExpiresAt, Count: int(s.Generation - c.Generation)}
	}
	endOne(b, s, c.At, "token_reused")
	batch.Audit(b, c.ReuseAudit)
	return state.Result{Outcome: state.OutcomeReused}
}

func endSession(b *batch.Batch, c state.EndSession) state.Result {
	s := batch.Load[state.Session](b, record.Session.Key(c.SessionID))
	if s == nil || s.UserID != c.UserID {
		return batch.Refuse(state.CodeNotFound)
	}
	if s.EndedAt != 0 {
		return state.Result{}
	}
	endOne(b, s, c.At, c.Reason)
	batch.Audit(b, c.Audit)
	return state.Result{Count: 1}
}

// endAll ends a user's open sessions but one; the number counts those that had not expired.
func endAll(b *batch.Batch, user, except string, at int64, reason string) int {
	count := 0
	for _, s := range openSessions(b, openIDs(b, user)) {
		if s.ID == except {
			continue
		}
		if s.ExpiresAt > b.At.Time {
			count++
		}
		endOne(b, &s, at, reason)
	}
	return count
}

func endSessions(b *batch.Batch, c state.EndSessions) state.Result {
	if !batch.ValidID(c.UserID) {
		return batch.Refuse(state.CodeInvalid)
	}
	count := endAll(b, c.UserID, c.ExceptID, c.At, c.Reason)
	batch.Audit(b, c.Audit)
	return state.Result{Count: count}
}

func setPassword(b *batch.Batch, c state.SetPassword) state.Result {
	user := activeUser(b, c.UserID)
	switch {
	case user == nil:
		return batch.Refuse(state.CodeNotFound)
	case user.PasswordHash != c.OldHash, c.MailedTo != "" && c.MailedTo != user.Email:
		return batch.Refuse(state.CodeConflict)
	case len(c.NewHash) > maxName:
		return batch.Refuse(state.CodeInvalid)
	}
	user.Unclaimed = unclaimedAfter(b, user, c.NewHash)
	user.PasswordHash, user.RehashedFrom = c.NewHash, ""
	if b.Level() >= passwordVersionsLevel {
		user.PasswordVersion++
		user.WrongCodes = 0
	}
	b.Store(record.User.Key(user.ID), user)
	if c.MailedTo != "" && !user.EmailVerified {
		markVerified(b, user)
	}
	count := endAll(b, user.ID, c.KeepSessionID, c.At, "password_changed")
	b.Touch(state.OnAccount(user.ID))
	batch.Audit(b, c.Audit)
	return state.Result{Count: count}
}
