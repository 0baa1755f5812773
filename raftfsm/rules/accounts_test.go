package rules_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestRegisterUser(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")

	user := fsmtest.Get[*state.User](t)(f.View.UserByName("ada"))
	if user == nil || user.ID != "usr_ada" || user.Email != "ada@example.org" {
		t.Fatalf("by name: %+v", user)
	}
	if user := fsmtest.Get[*state.User](t)(f.View.UserByEmail("ada@example.org")); user == nil || user.ID != "usr_ada" {
		t.Errorf("by email: %+v", user)
	}
	if user := fsmtest.Get[*state.User](t)(f.View.User("usr_nobody")); user != nil {
		t.Errorf("unknown user: %+v", user)
	}
	if org := fsmtest.Get[*state.Organization](t)(f.View.Organization("org_ada")); org == nil || !org.Personal {
		t.Errorf("organization: %+v", org)
	}
	if m := fsmtest.Get[*state.Membership](t)(f.View.Membership("org_ada", "usr_ada")); m == nil || m.Role != state.RoleOwner {
		t.Errorf("membership: %+v", m)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s == nil || s.UserID != "usr_ada" {
		t.Errorf("session: %+v", s)
	}
	if events, _ := f.Audit(state.AuditFilter{OrganizationID: "org_ada"}, "", 10); len(events) != 1 {
		t.Errorf("audit: %+v", events)
	}

	again := fsmtest.Registration("bob", f.Now)
	again.User.Username = "ada"
	f.Refused(state.CodeUsernameTaken, again)
	again = fsmtest.Registration("bob", f.Now)
	again.User.Email = "ada@example.org"
	f.Refused(state.CodeEmailTaken, again)
	again = fsmtest.Registration("bob", f.Now)
	again.User.ID, again.Session.UserID = "usr_ada", "usr_ada"
	f.Refused(state.CodeConflict, again)
	again = fsmtest.Registration("bob", f.Now)
	again.Session.ID = "ses_ada"
	f.Refused(state.CodeConflict, again)
	again = fsmtest.Registration("bob", f.Now)
	again.User.ID = "usr\x00bob"
	f.Refused(state.CodeInvalid, again)
	again = fsmtest.Registration("bob", f.Now)
	again.User.Email = strings.Repeat("x", 5000)
	f.Refused(state.CodeInvalid, again)
	again = fsmtest.Registration("bob", f.Now)
	again.Session.UserID = "usr_ada"
	f.Refused(state.CodeInvalid, again)

	// Nothing of the refused ones is there.
	for name, missing := range map[string]bool{
		"user": fsmtest.Get[*state.User](t)(f.View.User("usr_bob")) == nil,
		"org":  fsmtest.Get[*state.Organization](t)(f.View.Organization("org_bob")) == nil,
		"name": fsmtest.Get[*state.User](t)(f.View.UserByName("bob")) == nil,
	} {
		if !missing {
			t.Errorf("%s of a refused registration exists", name)
		}
	}
	f.Register("bob")
}

func TestIdempotency(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	create := state.CreateKey{Key: fsmtest.NewKey("key_1", "org_ada", f.Now, "events:*"), Actor: fsmtest.Owner("ada"), Idempotency: fsmtest.Idempotency("one", "body", f.Now)}
	f.Must(create)

	repeat := create
	repeat.Key = fsmtest.NewKey("key_2", "org_ada", f.Now, "events:*")
	repeat.Idempotency = fsmtest.Idempotency("one", "body", f.Now+5)
	repeat.Idempotency.SealedBody = []byte("another answer")
	result := f.Must(repeat)
	if result.Replay == nil || string(result.Replay.SealedBody) != "answer to body" || result.Replay.CreatedAt != create.Idempotency.CreatedAt {
		t.Errorf("replay: %+v", result.Replay)
	}
	if key := fsmtest.Get[*state.APIKey](t)(f.View.Key("key_2")); key != nil {
		t.Errorf("a repetition made %+v", key)
	}
	repeat.Idempotency = fsmtest.Idempotency("one", "other body", f.Now)
	f.Refused(state.CodeIdempotencyMismatch, repeat)

	// The record is looked at before anything else: what was done stays the answer after the actor lost its right.
	repeat.Actor, repeat.Idempotency = fsmtest.Owner("nobody"), fsmtest.Idempotency("one", "body", f.Now)
	if result := f.Must(repeat); result.Replay == nil {
		t.Error("no replay for an actor that may no longer")
	}
	// A refused command leaves no record.
	create.Key, create.Actor, create.Idempotency = fsmtest.NewKey("key_3", "org_ada", f.Now), fsmtest.Owner("nobody"), fsmtest.Idempotency("two", "body", f.Now)
	f.Refused(state.CodeForbidden, create)
	create.Actor = fsmtest.Owner("ada")
	if result := f.Must(create); result.Replay != nil {
		t.Error("a refusal was kept as an answer")
	}
	create.Idempotency = &state.Idempotency{Scope: []byte("short")}
	f.Refused(state.CodeInvalid, create)

	org := state.CreateOrg{Organization: state.Organization{ID: "org_x", Name: "X"}, OwnerID: "usr_ada", Idempotency: fsmtest.Idempotency("org", "x", f.Now)}
	f.Must(org)
	if result := f.Must(org); result.Replay == nil {
		t.Error("organization: no replay")
	}
	registered := fsmtest.Registration("eve", f.Now)
	registered.Idempotency = fsmtest.Idempotency("eve", "eve", f.Now)
	f.Must(registered)
	if result := f.Must(registered); result.Replay == nil {
		t.Error("registration: no replay")
	}
	if result := f.Must(state.Prune{IdempotencyBefore: f.Now + 1000}); result.Count != 4 {
		t.Errorf("pruned %d records, want 4", result.Count)
	}
	f.Refused(state.CodeConflict, org)
}

func TestRequestID_FirstResultAgain(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	id := f.RequestID()
	e := state.Envelope{RequestID: id, ProposedAt: f.Now, Command: fsmtest.Registration("ada", f.Now)}
	first := f.Send(e)
	if second := f.Send(e); second != first || first.Index != 1 {
		t.Errorf("got %+v, then %+v", first, second)
	}
	// A refusal too.
	e = state.Envelope{RequestID: f.RequestID(), ProposedAt: f.Now, Command: fsmtest.Registration("ada", f.Now)}
	refused := f.Send(e)
	f.Register("bob")
	if again := f.Send(e); again != refused || again.Refused != state.CodeUsernameTaken {
		t.Errorf("got %+v, then %+v", refused, again)
	}
	// Log time passes: 15 minutes alone are not enough, since one clock in the future can make them.
	f.Now += 16 * 60 * 1000
	f.Must(state.AppendAudit{})
	e.RequestID = id
	e.Command = fsmtest.Registration("ada", f.Now)
	if again := f.Send(e); again != first {
		t.Errorf("forgotten by time alone: %+v", again)
	}
	for range 4200 {
		f.Now += 1000
		f.Must(state.AppendAudit{})
	}
	if again := f.Send(e); again.Refused != state.CodeUsernameTaken {
		t.Errorf("still remembered: %+v", again)
	}
	if result := f.Must(state.Prune{RequestsBefore: f.Now + 1000, Max: 10}); result.Count != 10 {
		t.Errorf("pruned %d request ids, want 10", result.Count)
	}
}

// A sign-in that ends the oldest session says so in its own entry, with the number; one that ends none says nothing.
func TestSessions_TheEndOfTheOldestIsAudited(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	identity := state.Identity{Provider: "google", Subject: "1", UserID: "usr_ada", CreatedAt: f.Now}
	f.Must(state.LinkIdentity{Identity: identity, SessionID: "ses_ada", At: f.Now})
	start := func(n int) state.StartSession {
		s := fsmtest.Session(fmt.Sprintf("ses_%02d", n), "usr_ada", f.Now)
		ended := fsmtest.Event(fmt.Sprint("ended_", n), "org_ada", "session.ended", f.Now)
		ended.Detail = []state.Pair{{Name: "reason", Value: "too_many_sessions"}}
		c := state.StartSession{Replaced: []state.AuditEvent{ended}}
		if created := []state.AuditEvent{fsmtest.Event(fmt.Sprint("created_", n), "org_ada", "session.created", f.Now)}; n%2 == 0 {
			c.ByPassword = &state.CreateSession{Session: s, MaxSessions: 3, PasswordHash: "hash of ada", Audit: created}
		} else {
			c.ByIdentity = &state.SignInByIdentity{Provider: "google", Subject: "1", Session: s, MaxSessions: 3, Audit: created}
		}
		return c
	}
	for n := range 4 {
		f.Raises(n >= 2, func() {
			if result := f.Must(start(n)); result.Count != max(0, min(n-1, 1)) {
				t.Errorf("session %d ended %d", n, result.Count)
			}
		})
	}
	last := start(4)
	last.ByPassword.MaxSessions = 1
	f.Must(last)
	events, _ := f.Audit(state.AuditFilter{Event: "session.ended"}, "", 10)
	var got []string
	for _, e := range events {
		got = append(got, fmt.Sprint(e.ID, e.Detail))
	}
	want := []string{"evt_ended_4[{reason too_many_sessions} {sessions 3}]", "evt_ended_3[{reason too_many_sessions} {sessions 1}]", "evt_ended_2[{reason too_many_sessions} {sessions 1}]"}
	if !slices.Equal(got, want) {
		t.Errorf("events %q, want %q", got, want)
	}
	refused := start(6)
	refused.ByPassword.MaxSessions, refused.ByPassword.PasswordHash = 1, "another"
	f.Refused(state.CodeNotFound, refused)
	f.Refused(state.CodeInvalid, state.StartSession{Replaced: refused.Replaced})
	both := start(8)
	both.ByIdentity = start(9).ByIdentity
	f.Refused(state.CodeInvalid, both)
	if events, _ := f.Audit(state.AuditFilter{Event: "session.ended"}, "", 10); len(events) != len(want) {
		t.Errorf("a refused sign-in is audited: %+v", events)
	}
}

func TestSessions_CapEndsTheOldest(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	create := func(n int, password string) state.CreateSession {
		return state.CreateSession{Session: fsmtest.Session(fmt.Sprintf("ses_%02d", n), "usr_ada", f.Now), MaxSessions: 3, PasswordHash: password}
	}
	f.Raises(false, func() { f.Must(create(1, "hash of ada")) })
	f.Raises(false, func() { f.Must(create(2, "")) })
	f.Raises(true, func() {
		if result := f.Must(create(3, "")); result.Count != 1 {
			t.Errorf("ended %d, want 1", result.Count)
		}
	})
	first := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada"))
	if first.EndedAt == 0 || first.EndReason != "too_many_sessions" {
		t.Errorf("oldest session: %+v", first)
	}
	var ids []string
	for _, s := range fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_ada")) {
		ids = append(ids, s.ID)
	}
	if want := []string{"ses_01", "ses_02", "ses_03"}; !slices.Equal(ids, want) {
		t.Errorf("live sessions %v, want %v", ids, want)
	}
	f.Refused(state.CodeConflict, create(3, ""))
	f.Refused(state.CodeNotFound, create(4, "old hash"))
	f.Refused(state.CodeNotFound, state.CreateSession{Session: fsmtest.Session("ses_x", "usr_nobody", f.Now)})
	f.Refused(state.CodeInvalid, state.CreateSession{Session: fsmtest.Session("", "usr_ada", f.Now)})

	// Expired ones do not count.
	f.Now += 2_000_000
	f.Raises(false, func() { f.Must(create(5, "")) })
	if live := fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_ada")); len(live) != 1 {
		t.Errorf("live sessions after expiry: %+v", live)
	}
	long := create(6, "")
	long.Session.UserAgent = strings.Repeat("é", 2000)
	f.Must(long)
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_06")); len(s.UserAgent) != 1024 {
		t.Errorf("kept %d bytes of a user agent", len(s.UserAgent))
	}
}

func TestSessions_PruneFreesThem(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(state.CreateSession{Session: fsmtest.Session("ses_1", "usr_ada", f.Now)})
	f.Must(state.EndSession{SessionID: "ses_1", UserID: "usr_ada", At: f.Now, Reason: "logout"})
	if result := f.Must(state.Prune{SessionsBefore: f.Now + 100}); result.Count != 1 {
		t.Errorf("pruned %d, want the ended one", result.Count)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s == nil {
		t.Error("a live session was pruned")
	}
	if result := f.Must(state.Prune{SessionsBefore: f.Now + 2_000_000}); result.Count != 1 {
		t.Errorf("pruned %d, want the expired one", result.Count)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s != nil {
		t.Error("an expired session is still there")
	}
}

func TestRefreshSession(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	expires := f.Now + 500_000
	refresh := func(presented, successor string, at int64) state.RefreshSession {
		return state.RefreshSession{SessionID: "ses_ada", PresentedHash: fsmtest.Hash(presented), SuccessorHash: fsmtest.Hash(successor),
			At: at, GraceMillis: 10_000, ExpiresAt: expires, ReuseAudit: []state.AuditEvent{fsmtest.Event("reuse", "", "token.reused", at)}}
	}
	start := f.Now
	f.Register("bob")
	f.Raises(false, func() {
		later := fsmtest.Get[*state.Session](t)(f.View.Session("ses_bob")).ExpiresAt + 1
		f.Must(state.RefreshSession{SessionID: "ses_bob", PresentedHash: fsmtest.Hash("refresh ses_bob"), SuccessorHash: fsmtest.Hash("next"), At: start, ExpiresAt: later})
	})
	f.Raises(true, func() { // the session now ends sooner
		result := f.Must(refresh("refresh ses_ada", "two", start))
		if result.Outcome != state.OutcomeRotated || result.ExpiresAt != expires {
			t.Errorf("first: %+v", result)
		}
	})
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s.Generation != 1 || s.ExpiresAt != expires || string(s.RefreshHash) != string(fsmtest.Hash("two")) {
		t.Errorf("after the first: %+v", s)
	}
	// An honest replay within the grace, by the clock of another proposer too.
	for _, at := range []int64{start + 10_000, start - 3_000} {
		if result := f.Must(refresh("refresh ses_ada", "two", at)); result.Outcome != state.OutcomeReplayed || result.ExpiresAt != expires {
			t.Errorf("replay at %+d: %+v", at-start, result)
		}
	}
	if result := f.Must(refresh("two", "three", start+20)); result.Outcome != state.OutcomeRotated {
		t.Errorf("second: %+v", result)
	}
	f.Refused(state.CodeSessionEnded, refresh("three", "four", expires))
	// The one before the last is never honest.
	f.Raises(true, func() {
		if result := f.Must(refresh("refresh ses_ada", "two", start+30)); result.Outcome != state.OutcomeReused {
			t.Errorf("older one: %+v", result)
		}
	})
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s.EndedAt != start+30 || s.EndReason != "token_reused" {
		t.Errorf("after reuse: %+v", s)
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "token.reused"}, "", 5); len(events) != 1 {
		t.Errorf("audit after reuse: %+v", events)
	}
	f.Refused(state.CodeSessionEnded, refresh("three", "four", start+40))

	for name, change := range map[string]func(*state.RefreshSession){
		"late":            func(c *state.RefreshSession) { c.At += 10_001 },
		"grace off":       func(c *state.RefreshSession) { c.GraceMillis = 0 },
		"other successor": func(c *state.RefreshSession) { c.SuccessorHash = fsmtest.Hash("x") },
		"unknown token":   func(c *state.RefreshSession) { c.PresentedHash = fsmtest.Hash("x") },
	} {
		f.Must(state.CreateSession{Session: fsmtest.Session("ses_"+name, "usr_ada", f.Now)})
		c := refresh("refresh ses_"+name, "next", f.Now)
		c.SessionID = "ses_" + name
		f.Must(c)
		change(&c)
		if result := f.Must(c); result.Outcome != state.OutcomeReused {
			t.Errorf("%s: %+v", name, result)
		}
	}
	c := refresh("x", "y", f.Now)
	c.PresentedHash = nil
	f.Refused(state.CodeInvalid, c)
}

// TestRefreshSession_EveryTokenOfTheGrace: from level 3 on each token that was spent within the grace may come again.
func TestRefreshSession_EveryTokenOfTheGrace(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	const grace = 10_000
	refresh := func(id string, generation int, at int64) state.Result {
		name := func(g int) []byte {
			if g == 0 {
				return fsmtest.Hash("refresh " + id)
			}
			return fsmtest.Hash(fmt.Sprint(id, g))
		}
		c := state.RefreshSession{SessionID: id, PresentedHash: name(generation), SuccessorHash: name(generation + 1), At: at,
			GraceMillis: grace, ExpiresAt: f.Now + 500_000}
		if f.FSM.Level() >= 3 {
			c.Generation = uint64(generation + 1)
		}
		return f.Must(c)
	}
	begin := f.Now
	rotate := func(id string, from, to int, step int64) (end int64) {
		for g := from; g < to; g++ {
			end = begin + int64(g)*step
			if result := refresh(id, g, end); result.Outcome != state.OutcomeRotated {
				t.Fatalf("%s: rotation of %d: %+v", id, g, result)
			}
		}
		return end
	}
	want := func(id string, generation int, at int64, outcome string, after int) {
		t.Helper()
		if result := refresh(id, generation, at); result.Outcome != outcome || result.Count != after {
			t.Errorf("%s: token %d at %+d: %+v, want %s and %d", id, generation, at-begin, result, outcome, after)
		}
	}
	f.Must(state.CreateSession{Session: fsmtest.Session("ses_older", "usr_ada", f.Now)})
	rotate("ses_older", 0, 3, 100)
	f.Must(state.RaiseLevel{Level: 3})
	// What an older version did not note is known from the first rotation on.
	end := rotate("ses_older", 3, 5, 100)
	want("ses_older", 4, end, state.OutcomeReplayed, 0)
	want("ses_older", 2, end, state.OutcomeReplayed, 2)
	want("ses_older", 1, end, state.OutcomeReused, 0)

	f.Must(state.CreateSession{Session: fsmtest.Session("ses_tabs", "usr_ada", f.Now)})
	end = rotate("ses_tabs", 0, 9, 1000)
	for g := range 9 {
		want("ses_tabs", g, end, state.OutcomeReplayed, 8-g)
	}
	want("ses_tabs", 2, begin+2000+grace, state.OutcomeReplayed, 6)
	want("ses_tabs", 2, begin+2001+grace, state.OutcomeReused, 0)

	// Many are kept in little room, and none of them is refused.
	f.Must(state.CreateSession{Session: fsmtest.Session("ses_busy", "usr_ada", f.Now)})
	end = rotate("ses_busy", 0, 500, 15)
	for g := 0; g < 500; g += 7 {
		want("ses_busy", g, end, state.OutcomeReplayed, 499-g)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_busy")); len(s.Spent) > 1024 {
		t.Errorf("%d bytes of spent tokens", len(s.Spent))
	}
	end = begin + 500*15 + grace + 1
	refresh("ses_busy", 500, end)
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_busy")); len(s.Spent) > 0 {
		t.Errorf("%d bytes of spent tokens after the grace", len(s.Spent))
	}
	want("ses_busy", 300, end, state.OutcomeReused, 0)
}

func TestEndSessions(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Register("bob")
	for i := range 3 {
		f.Must(state.CreateSession{Session: fsmtest.Session(fmt.Sprint("ses_", i), "usr_ada", f.Now)})
	}
	f.Refused(state.CodeNotFound, state.EndSession{SessionID: "ses_bob", UserID: "usr_ada", At: f.Now})
	f.Refused(state.CodeNotFound, state.EndSession{SessionID: "ses_none", UserID: "usr_ada", At: f.Now})
	f.Raises(true, func() {
		f.Must(state.EndSession{SessionID: "ses_0", UserID: "usr_ada", At: f.Now, Reason: "logout"})
	})
	f.Raises(false, func() {
		f.Must(state.EndSession{SessionID: "ses_0", UserID: "usr_ada", At: f.Now + 99, Reason: "again"})
	})
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_0")); s.EndReason != "logout" {
		t.Errorf("ended twice: %+v", s)
	}
	f.Raises(true, func() {
		if result := f.Must(state.EndSessions{UserID: "usr_ada", ExceptID: "ses_2", At: f.Now, Reason: "logout_all"}); result.Count != 2 {
			t.Errorf("ended %d, want 2", result.Count)
		}
	})
	if live := fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_ada")); len(live) != 1 || live[0].ID != "ses_2" {
		t.Errorf("live: %+v", live)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_bob")); s.EndedAt != 0 {
		t.Error("another user's session ended")
	}
}

func TestSetPassword(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(state.CreateSession{Session: fsmtest.Session("ses_2", "usr_ada", f.Now)})
	change := state.SetPassword{UserID: "usr_ada", OldHash: "wrong", NewHash: "new", KeepSessionID: "ses_2", At: f.Now}
	f.Refused(state.CodeConflict, change)
	change.OldHash = "hash of ada"
	f.Raises(true, func() {
		if result := f.Must(change); result.Count != 1 {
			t.Errorf("ended %d, want 1", result.Count)
		}
	})
	f.Refused(state.CodeConflict, change)
	if user := fsmtest.Get[*state.User](t)(f.View.User("usr_ada")); user.PasswordHash != "new" {
		t.Errorf("user: %+v", user)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_ada")); s.EndReason != "password_changed" {
		t.Errorf("session: %+v", s)
	}
	f.Refused(state.CodeNotFound, state.CreateSession{Session: fsmtest.Session("ses_3", "usr_ada", f.Now), PasswordHash: "hash of ada"})
	change.UserID = "usr_nobody"
	f.Refused(state.CodeNotFound, change)
}

func TestCreateOrg(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	create := state.CreateOrg{Organization: state.Organization{ID: "org_b", Name: "B"}, OwnerID: "usr_ada"}
	f.Must(create)
	f.Refused(state.CodeConflict, create)
	create.Organization.ID, create.OwnerID = "org_c", "usr_nobody"
	f.Refused(state.CodeNotFound, create)
	create.Organization.Name = ""
	f.Refused(state.CodeInvalid, create)
	members := fsmtest.Get[[]state.Membership](t)(f.View.MembershipsOf("usr_ada"))
	if len(members) != 2 || members[0].OrganizationID != "org_ada" || members[1].OrganizationID != "org_b" || members[1].Role != state.RoleOwner {
		t.Errorf("memberships: %+v", members)
	}
}
