package raftfsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

// randomSignIn is one command of sign-in with a provider, most of them with chances to be refused.
func randomSignIn(random *rand.Rand, now int64, events []state.AuditEvent) state.Command {
	pick := func(prefix string, n int) string { return prefix + string(rune('a'+random.IntN(n))) }
	once := state.Once{Kind: "test", Hash: hash(pick("once ", 26) + pick("", 3)), ExpiresAt: now + int64(random.IntN(600_000)) - 300_000}
	who := identity(pick("provider-", 2), pick("subject ", 9), pick("", 6), now)
	switch random.IntN(5) {
	case 0:
		return state.UseOnce{Once: once, Audit: events}
	case 1:
		return registerBy(who, pick("", 12), now)
	case 2:
		return state.SignInByIdentity{Provider: who.Provider, Subject: who.Subject, Once: once, MaxSessions: 3,
			Session: session(pick("ses_o", 26)+pick("", 26), who.UserID, now), Audit: events}
	case 3:
		return state.LinkIdentity{Identity: who, SessionID: strings.Replace(who.UserID, "usr_", "ses_", 1), At: now, Audit: events}
	}
	return state.UnlinkIdentity{UserID: who.UserID, Provider: who.Provider, At: now, Audit: events}
}

func identity(provider, subject, name string, now int64) state.Identity {
	return state.Identity{Provider: provider, Subject: subject, UserID: "usr_" + name, Email: name + "@example.org", CreatedAt: now}
}

// registerBy makes user usr_<name>, who has the identity and no password.
func registerBy(who state.Identity, name string, now int64) state.RegisterIdentity {
	r := registration(name, now)
	r.User.PasswordHash = ""
	who.UserID = r.User.ID
	return state.RegisterIdentity{User: r.User, Organization: r.Organization, Identity: who, Session: r.Session, Audit: r.Audit}
}

func (f *fixture) identities(name string) (providers []string) {
	f.t.Helper()
	for _, i := range get[[]state.Identity](f.t)(f.view.IdentitiesOf("usr_" + name)) {
		providers = append(providers, i.Provider)
	}
	return providers
}

func TestUseOnce(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	f := fresh(t)
	once := func(name string, at int64) state.UseOnce {
		return state.UseOnce{Once: state.Once{Kind: "test", Hash: hash(name), ExpiresAt: at}, Audit: []state.AuditEvent{event("once_"+name, "", "used", f.now)}}
	}
	first := once("a", f.now+1000)
	f.raises(false, func() { f.must(first) })
	f.refused(state.CodeAlreadyUsed, first)
	f.refused(state.CodeAlreadyUsed, once("a", f.now+2000))
	f.refused(state.CodeInvalid, state.UseOnce{Once: state.Once{Hash: []byte("short"), ExpiresAt: f.now}})
	f.refused(state.CodeInvalid, once("far", f.now+25*hour))
	// Over, but not for long: the proposer's clock decides, this one has to know whether it happened.
	f.must(once("b", f.now-hour/2))
	f.refused(state.CodeAlreadyUsed, once("b", f.now-hour/2))
	f.refused(state.CodeAlreadyUsed, once("late", f.now-2*hour))
	if events, _ := f.audit(state.AuditFilter{Event: "used"}, "", 10); len(events) != 2 {
		t.Errorf("%d events, want those of the two that were done", len(events))
	}

	// Forgotten an hour after their end, some with each, and refused all the same.
	for i := range 20 {
		f.must(once(fmt.Sprint("c", i), f.now+1000))
	}
	full := len(takeSnapshot(t, f.fsm))
	f.now += 2 * hour
	for i := range 6 {
		f.must(once(fmt.Sprint("d", i), f.now+1000))
	}
	if now := len(takeSnapshot(t, f.fsm)); now >= full {
		t.Errorf("the state has %d bytes, %d before most of it was over", now, full)
	}
	f.refused(state.CodeAlreadyUsed, first)
	f.refused(state.CodeAlreadyUsed, once("d5", f.now+1000))
}

func TestRegisterIdentity(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.register("ada")
	bob := registerBy(identity("google", "1", "bob", f.now), "bob", f.now)
	f.must(bob)
	if i := get[*state.Identity](t)(f.view.Identity("google", "1")); i == nil || i.UserID != "usr_bob" || i.Email != "bob@example.org" {
		t.Errorf("identity: %+v", i)
	}
	if s := get[*state.Session](t)(f.view.Session("ses_bob")); s == nil {
		t.Error("no session")
	}
	if m := get[*state.Membership](t)(f.view.Membership("org_bob", "usr_bob")); m == nil || m.Role != state.RoleOwner {
		t.Errorf("membership: %+v", m)
	}
	for code, change := range map[string]func(*state.RegisterIdentity){
		state.CodeIdentityTaken: func(c *state.RegisterIdentity) { c.Identity.Subject = "1" },
		state.CodeUsernameTaken: func(c *state.RegisterIdentity) { c.User.Username = "ada" },
		state.CodeEmailTaken:    func(c *state.RegisterIdentity) { c.User.Email = "ada@example.org" },
		state.CodeConflict:      func(c *state.RegisterIdentity) { c.Organization.ID = "org_ada" },
	} {
		eve := registerBy(identity("google", "2", "eve", f.now), "eve", f.now)
		change(&eve)
		f.refused(code, eve)
	}
	for name, change := range map[string]func(*state.RegisterIdentity){
		"another user":      func(c *state.RegisterIdentity) { c.Identity.UserID = "usr_ada" },
		"a password":        func(c *state.RegisterIdentity) { c.User.PasswordHash = "x" },
		"no subject":        func(c *state.RegisterIdentity) { c.Identity.Subject = "" },
		"a long subject":    func(c *state.RegisterIdentity) { c.Identity.Subject = strings.Repeat("x", 256) },
		"a provider of \\0": func(c *state.RegisterIdentity) { c.Identity.Provider = "a\x00b" },
	} {
		eve := registerBy(identity("google", "2", "eve", f.now), "eve", f.now)
		change(&eve)
		if result := f.do(eve); result.Refused != state.CodeInvalid {
			t.Errorf("%s: %+v", name, result)
		}
	}
	if i := get[*state.Identity](t)(f.view.Identity("google", "2")); i != nil {
		t.Errorf("a refused registration left %+v", i)
	}
	// Without a session, for a client that gets a code first.
	eve := registerBy(identity("google", "2", "eve", f.now), "eve", f.now)
	eve.Session = state.Session{}
	f.must(eve)
	if live := get[[]state.Session](t)(f.view.SessionsOf("usr_eve")); len(live) != 0 {
		t.Errorf("sessions: %+v", live)
	}
}

func TestSignInByIdentity(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.register("ada")
	f.must(registerBy(identity("google", "1", "bob", f.now), "bob", f.now))
	n := 0
	signIn := func(once string) state.SignInByIdentity {
		n++
		c := state.SignInByIdentity{Provider: "google", Subject: "1", MaxSessions: 3, Session: session(fmt.Sprintf("ses_%03d", n), "usr_bob", f.now),
			Audit: []state.AuditEvent{event(fmt.Sprint("in", n), "org_bob", "session.created", f.now)}}
		if once != "" {
			c.Once = state.Once{Kind: "code", Hash: hash(once), ExpiresAt: f.now + 60_000}
		}
		return c
	}
	f.raises(false, func() { f.must(signIn("")) })
	f.must(signIn("code"))
	f.refused(state.CodeAlreadyUsed, signIn("code"))
	f.raises(true, func() {
		if result := f.must(signIn("")); result.Count != 1 {
			t.Errorf("the fourth session ended %d others", result.Count)
		}
	})
	unknown := signIn("another")
	unknown.Subject = "2"
	f.refused(state.CodeNotFound, unknown)
	foreign := signIn("another")
	foreign.Session.UserID = "usr_ada"
	f.refused(state.CodeConflict, foreign)
	f.must(signIn("another")) // what was refused has not used it up
	unknown = signIn("")
	unknown.Session.ID = ""
	f.refused(state.CodeInvalid, unknown)
}

// TestRegisterIdentity_TakesAnAddress: the owner of an address gets it from whoever registered it first, unless a provider has ever verified it there.
func TestRegisterIdentity_TakesAnAddress(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	take := func(name, from string) state.RegisterIdentity {
		c := registerBy(identity("google", "of "+name, name, f.now), name, f.now)
		c.User.Email, c.Identity.Email = from+"@example.org", from+"@example.org"
		if f.fsm.Level() >= 3 {
			c.TakeEmailFrom, c.Taken = "usr_"+from, []state.AuditEvent{event("taken by "+name, "org_"+from, "user.email_lost", f.now)}
		}
		return c
	}
	email := func(name string) string {
		t.Helper()
		return get[*state.User](t)(f.view.User("usr_" + name)).Email
	}
	for _, name := range []string{"stranger", "linked", "unlinked", "secured", "banned"} {
		f.register(name)
	}
	f.refused(state.CodeEmailTaken, take("early", "stranger"))
	f.must(state.RaiseLevel{Level: 3})
	for _, name := range []string{"linked", "unlinked", "secured"} {
		f.must(state.LinkIdentity{Identity: identity("github", name, name, f.now), SessionID: "ses_" + name, At: f.now})
	}
	f.must(state.UnlinkIdentity{UserID: "usr_unlinked", Provider: "github", At: f.now})
	f.must(state.SecureAccount{UserID: "usr_secured", Unlink: true, At: f.now,
		Password: &state.SetPassword{UserID: "usr_secured", OldHash: "hash of secured", NewHash: "new", At: f.now}})
	f.must(state.SetUserDisabled{UserID: "usr_banned", Disabled: true, At: f.now})
	for _, from := range []string{"linked", "unlinked", "secured", "banned"} {
		f.refused(state.CodeEmailTaken, take("owner", from))
		if email(from) != from+"@example.org" {
			t.Errorf("%s has lost the address", from)
		}
	}
	other := take("owner", "stranger")
	other.TakeEmailFrom = "usr_linked" // who does not have it
	f.refused(state.CodeEmailTaken, other)
	taken := take("owner", "stranger")
	taken.User.Username = "linked"
	f.refused(state.CodeUsernameTaken, taken)
	if email("stranger") == "" {
		t.Error("a refusal has changed something")
	}
	f.raises(true, func() { f.must(take("owner", "stranger")) })
	if got := get[*state.User](t)(f.view.UserByEmail("stranger@example.org")); got == nil || got.ID != "usr_owner" || email("stranger") != "" {
		t.Errorf("the address is %+v's; the stranger has %q", got, email("stranger"))
	}
	if u := get[*state.User](t)(f.view.UserByName("stranger")); u == nil || u.ID != "usr_stranger" {
		t.Errorf("the stranger's name is %+v's", u)
	}
	if events, _ := f.audit(state.AuditFilter{Event: "user.email_lost"}, "", 5); len(events) != 1 {
		t.Errorf("%d events, want one", len(events))
	}
	f.refused(state.CodeEmailTaken, take("third", "stranger")) // whose address it is now, a provider has verified
	f.must(state.DeleteUser{UserID: "usr_stranger", PasswordHash: "hash of stranger", At: f.now})
	if email("owner") != "stranger@example.org" || get[*state.User](t)(f.view.UserByEmail("stranger@example.org")) == nil {
		t.Error("the end of the stranger's account takes the address from its owner")
	}
}

// TestEndExchanged: what was tried a second time ends the session of the first.
func TestEndExchanged(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.must(registerBy(identity("google", "1", "bob", f.now), "bob", f.now))
	signIn := func(once string) state.SignInByIdentity {
		return state.SignInByIdentity{Provider: "google", Subject: "1", MaxSessions: 9, Session: session("ses_"+once, "usr_bob", f.now),
			Once: state.Once{Kind: "code", Hash: hash(once), ExpiresAt: f.now + 60_000}}
	}
	end := func(once, user string) state.EndExchanged {
		return state.EndExchanged{Hash: hash(once), UserID: user, At: f.now, Reason: "code_reused"}
	}
	f.must(signIn("before")) // an older version could not read who came with it
	f.must(state.RaiseLevel{Level: 3})
	f.must(signIn("after"))
	f.refused(state.CodeInvalid, state.EndExchanged{UserID: "usr_bob"})
	f.raises(false, func() {
		for _, c := range []state.EndExchanged{end("before", "usr_bob"), end("never", "usr_bob"), end("after", "usr_ada")} {
			if result := f.must(c); result.Count != 0 {
				t.Errorf("%+v ended a session", c)
			}
		}
	})
	f.raises(true, func() {
		if result := f.must(end("after", "usr_bob")); result.Count != 1 {
			t.Errorf("ended: %+v", result)
		}
	})
	if s := get[*state.Session](t)(f.view.Session("ses_after")); s.EndedAt == 0 || s.EndReason != "code_reused" {
		t.Errorf("session: %+v", s)
	}
	if result := f.must(end("after", "usr_bob")); result.Count != 0 {
		t.Errorf("ended again: %+v", result)
	}
}

// TestRecordIssuers: identities of before have the issuer that was noted first, others their own.
func TestRecordIssuers(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.register("ada")
	link := func(provider, subject, issuer string) state.LinkIdentity {
		i := identity(provider, subject, "ada", f.now)
		i.Issuer = issuer
		return state.LinkIdentity{Identity: i, SessionID: "ses_ada", At: f.now}
	}
	f.must(link("google", "7", ""))
	f.must(link("gone", "7", ""))
	issuer := func(provider string) string {
		t.Helper()
		return get[*state.Identity](t)(f.view.Identity(provider, "7")).Issuer
	}
	if got := issuer("google"); got != "" {
		t.Errorf("issuer %q before one was noted", got)
	}
	keep := state.RecordIssuers{Issuers: state.ProviderIssuers{Issuers: []state.Pair{{Name: "google", Value: "https://a.example"}}}}
	f.must(state.RaiseLevel{Level: 3})
	f.must(keep)
	f.refused(state.CodeConflict, keep)
	f.must(link("acme", "7", "https://b.example"))
	for provider, want := range map[string]string{"google": "https://a.example", "gone": state.IssuerUnknown, "acme": "https://b.example"} {
		if got := issuer(provider); got != want {
			t.Errorf("%s: issuer %q, want %q", provider, got, want)
		}
	}
	// Linked again it is the same; of another issuer it takes the old one's place.
	if result := f.must(link("google", "7", "https://a.example")); result.Count != 0 {
		t.Errorf("linked again: %+v", result)
	}
	if result := f.must(link("google", "7", "https://b.example")); result.Count != 1 || issuer("google") != "https://b.example" {
		t.Errorf("linked with another issuer: %+v, %s", result, issuer("google"))
	}
	if list := get[[]state.Identity](t)(f.view.IdentitiesAt("google", 10)); len(list) != 1 || list[0].UserID != "usr_ada" {
		t.Errorf("identities: %+v", list)
	}
	if list := get[[]state.Identity](t)(f.view.IdentitiesAt("goo", 10)); len(list) != 0 {
		t.Errorf("identities of another provider: %+v", list)
	}
	other := fresh(t)
	if err := other.fsm.Restore(reader(takeSnapshot(t, f.fsm))); err != nil {
		t.Fatal(err)
	}
	if i := get[*state.Identity](t)(other.view.Identity("gone", "7")); i.Issuer != state.IssuerUnknown {
		t.Errorf("restored: %+v", i)
	}
}

func TestLinkIdentity(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.register("ada")
	f.must(registerBy(identity("google", "1", "bob", f.now), "bob", f.now))
	link := func(provider, subject string) state.LinkIdentity {
		return state.LinkIdentity{Identity: identity(provider, subject, "ada", f.now), SessionID: "ses_ada", At: f.now,
			Audit: []state.AuditEvent{event("link_"+provider+subject, "org_ada", "identity.linked", f.now)}}
	}
	f.refused(state.CodeIdentityTaken, link("google", "1"))
	f.raises(true, func() { // what applications are told of the user may change with it
		if result := f.must(link("google", "2")); result.Count != 1 {
			t.Errorf("linked: %+v", result)
		}
	})
	if result := f.must(link("google", "2")); result.Count != 0 {
		t.Errorf("linked again: %+v", result)
	}
	f.refused(state.CodeConflict, link("google", "3"))
	f.must(link("github", "1"))
	if got := f.identities("ada"); !slices.Equal(got, []string{"github", "google"}) {
		t.Errorf("identities: %v", got)
	}
	// A provider whose name begins like another's is another.
	f.must(link("git", "1"))
	if result := f.must(state.UnlinkIdentity{UserID: "usr_ada", Provider: "git", At: f.now}); result.Count != 1 {
		t.Errorf("unlink: %+v", result)
	}
	if got := f.identities("ada"); !slices.Equal(got, []string{"github", "google"}) {
		t.Errorf("identities: %v", got)
	}
	other := link("gitlab", "1")
	other.SessionID = "ses_bob"
	f.refused(state.CodeSessionEnded, other)
	late := link("gitlab", "1")
	late.At = f.now + 2_000_000
	f.refused(state.CodeSessionEnded, late)
	f.must(state.EndSession{SessionID: "ses_ada", UserID: "usr_ada", At: f.now, Reason: "logout"})
	f.refused(state.CodeSessionEnded, link("gitlab", "1"))
}

func TestUnlinkIdentity_NeverTheLastWayIn(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.register("ada")
	f.must(registerBy(identity("google", "1", "bob", f.now), "bob", f.now))
	unlink := func(name, provider string) state.UnlinkIdentity {
		return state.UnlinkIdentity{UserID: "usr_" + name, Provider: provider, At: f.now}
	}
	f.refused(state.CodeNotFound, unlink("ada", "google"))
	f.refused(state.CodeNotFound, unlink("nobody", "google"))
	f.refused(state.CodeInvalid, unlink("bob", ""))
	f.refused(state.CodeLastSignIn, unlink("bob", "google"))
	f.must(state.LinkIdentity{Identity: identity("github", "1", "bob", f.now), SessionID: "ses_bob", At: f.now})
	f.raises(true, func() { f.must(unlink("bob", "google")) })
	f.refused(state.CodeLastSignIn, unlink("bob", "github"))
	if i := get[*state.Identity](t)(f.view.Identity("google", "1")); i != nil {
		t.Errorf("still there: %+v", i)
	}
	// With a password there is no last one, and what was taken away can be anybody's.
	f.must(state.SetPassword{UserID: "usr_bob", NewHash: "hash", KeepSessionID: "ses_bob", At: f.now})
	f.must(unlink("bob", "github"))
	f.must(state.LinkIdentity{Identity: identity("github", "1", "ada", f.now), SessionID: "ses_ada", At: f.now})
	if got := f.identities("bob"); len(got) != 0 {
		t.Errorf("identities: %v", got)
	}
}

// TestSnapshot_Identities holds the bytes of records that v1.snap does not have.
func TestSnapshot_Identities(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.must(initCluster("cluster_golden"))
	f.must(registerBy(identity("google", "sub\x00ject", "bob", f.now), "bob", f.now))
	f.must(state.UseOnce{Once: state.Once{Kind: "test", Hash: hash("a"), ExpiresAt: f.now + 1000}})
	file := golden(t, f, "v1-identities.snap")
	other := fresh(t)
	if err := other.fsm.Restore(reader(file)); err != nil {
		t.Fatal(err)
	}
	other.index, other.now, other.seq = f.index, f.now, f.seq
	if i := get[*state.Identity](t)(other.view.Identity("google", "sub\x00ject")); i == nil || i.UserID != "usr_bob" {
		t.Errorf("identity: %+v", i)
	}
	if got := other.identities("bob"); !slices.Equal(got, []string{"google"}) {
		t.Errorf("identities: %v", got)
	}
	other.refused(state.CodeAlreadyUsed, state.UseOnce{Once: state.Once{Kind: "test", Hash: hash("a"), ExpiresAt: f.now + 1000}})
}
