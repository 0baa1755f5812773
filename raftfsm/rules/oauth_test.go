package rules_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestUseOnce(t *testing.T) {
	t.Parallel()
	const hour = 3_600_000
	f := fsmtest.Fresh(t)
	once := func(name string, at int64) state.UseOnce {
		return state.UseOnce{Once: state.Once{Kind: "test", Hash: fsmtest.Hash(name), ExpiresAt: at}, Audit: []state.AuditEvent{fsmtest.Event("once_"+name, "", "used", f.Now)}}
	}
	first := once("a", f.Now+1000)
	f.Raises(false, func() { f.Must(first) })
	f.Refused(state.CodeAlreadyUsed, first)
	f.Refused(state.CodeAlreadyUsed, once("a", f.Now+2000))
	f.Refused(state.CodeInvalid, state.UseOnce{Once: state.Once{Hash: []byte("short"), ExpiresAt: f.Now}})
	f.Refused(state.CodeInvalid, once("far", f.Now+25*hour))
	// Over, but not for long: the proposer's clock decides, this one has to know whether it happened.
	f.Must(once("b", f.Now-hour/2))
	f.Refused(state.CodeAlreadyUsed, once("b", f.Now-hour/2))
	f.Refused(state.CodeAlreadyUsed, once("late", f.Now-2*hour))
	if events, _ := f.Audit(state.AuditFilter{Event: "used"}, "", 10); len(events) != 2 {
		t.Errorf("%d events, want those of the two that were done", len(events))
	}

	// Forgotten an hour after their end, some with each, and refused all the same.
	for i := range 20 {
		f.Must(once(fmt.Sprint("c", i), f.Now+1000))
	}
	full := len(fsmtest.TakeSnapshot(t, f.FSM))
	f.Now += 2 * hour
	for i := range 6 {
		f.Must(once(fmt.Sprint("d", i), f.Now+1000))
	}
	if now := len(fsmtest.TakeSnapshot(t, f.FSM)); now >= full {
		t.Errorf("the state has %d bytes, %d before most of it was over", now, full)
	}
	f.Refused(state.CodeAlreadyUsed, first)
	f.Refused(state.CodeAlreadyUsed, once("d5", f.Now+1000))
}

func TestRegisterIdentity(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	bob := fsmtest.RegisterBy(fsmtest.Identity("google", "1", "bob", f.Now), "bob", f.Now)
	f.Must(bob)
	if i := fsmtest.Get[*state.Identity](t)(f.View.Identity("google", "1")); i == nil || i.UserID != "usr_bob" || i.Email != "bob@example.org" {
		t.Errorf("identity: %+v", i)
	}
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_bob")); s == nil {
		t.Error("no session")
	}
	if m := fsmtest.Get[*state.Membership](t)(f.View.Membership("org_bob", "usr_bob")); m == nil || m.Role != state.RoleOwner {
		t.Errorf("membership: %+v", m)
	}
	for code, change := range map[string]func(*state.RegisterIdentity){
		state.CodeIdentityTaken: func(c *state.RegisterIdentity) { c.Identity.Subject = "1" },
		state.CodeUsernameTaken: func(c *state.RegisterIdentity) { c.User.Username = "ada" },
		state.CodeEmailTaken:    func(c *state.RegisterIdentity) { c.User.Email = "ada@example.org" },
		state.CodeConflict:      func(c *state.RegisterIdentity) { c.Organization.ID = "org_ada" },
	} {
		eve := fsmtest.RegisterBy(fsmtest.Identity("google", "2", "eve", f.Now), "eve", f.Now)
		change(&eve)
		f.Refused(code, eve)
	}
	for name, change := range map[string]func(*state.RegisterIdentity){
		"another user":      func(c *state.RegisterIdentity) { c.Identity.UserID = "usr_ada" },
		"a password":        func(c *state.RegisterIdentity) { c.User.PasswordHash = "x" },
		"no subject":        func(c *state.RegisterIdentity) { c.Identity.Subject = "" },
		"a long subject":    func(c *state.RegisterIdentity) { c.Identity.Subject = strings.Repeat("x", 256) },
		"a provider of \\0": func(c *state.RegisterIdentity) { c.Identity.Provider = "a\x00b" },
	} {
		eve := fsmtest.RegisterBy(fsmtest.Identity("google", "2", "eve", f.Now), "eve", f.Now)
		change(&eve)
		if result := f.Do(eve); result.Refused != state.CodeInvalid {
			t.Errorf("%s: %+v", name, result)
		}
	}
	if i := fsmtest.Get[*state.Identity](t)(f.View.Identity("google", "2")); i != nil {
		t.Errorf("a refused registration left %+v", i)
	}
	// Without a session, for a client that gets a code first.
	eve := fsmtest.RegisterBy(fsmtest.Identity("google", "2", "eve", f.Now), "eve", f.Now)
	eve.Session = state.Session{}
	f.Must(eve)
	if live := fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_eve")); len(live) != 0 {
		t.Errorf("sessions: %+v", live)
	}
}

func TestSignInByIdentity(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(fsmtest.RegisterBy(fsmtest.Identity("google", "1", "bob", f.Now), "bob", f.Now))
	n := 0
	signIn := func(once string) state.SignInByIdentity {
		n++
		c := state.SignInByIdentity{Provider: "google", Subject: "1", MaxSessions: 3, Session: fsmtest.Session(fmt.Sprintf("ses_%03d", n), "usr_bob", f.Now),
			Audit: []state.AuditEvent{fsmtest.Event(fmt.Sprint("in", n), "org_bob", "session.created", f.Now)}}
		if once != "" {
			c.Once = state.Once{Kind: "code", Hash: fsmtest.Hash(once), ExpiresAt: f.Now + 60_000}
		}
		return c
	}
	f.Raises(false, func() { f.Must(signIn("")) })
	f.Must(signIn("code"))
	f.Refused(state.CodeAlreadyUsed, signIn("code"))
	f.Raises(true, func() {
		if result := f.Must(signIn("")); result.Count != 1 {
			t.Errorf("the fourth session ended %d others", result.Count)
		}
	})
	unknown := signIn("another")
	unknown.Subject = "2"
	f.Refused(state.CodeNotFound, unknown)
	foreign := signIn("another")
	foreign.Session.UserID = "usr_ada"
	f.Refused(state.CodeConflict, foreign)
	f.Must(signIn("another")) // what was refused has not used it up
	unknown = signIn("")
	unknown.Session.ID = ""
	f.Refused(state.CodeInvalid, unknown)
}

// TestRegisterIdentity_TakesAnAddress: the owner of an address gets it from whoever registered it first, unless a provider has ever verified it there.
func TestRegisterIdentity_TakesAnAddress(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	take := func(name, from string) state.RegisterIdentity {
		c := fsmtest.RegisterBy(fsmtest.Identity("google", "of "+name, name, f.Now), name, f.Now)
		c.User.Email, c.Identity.Email = from+"@example.org", from+"@example.org"
		if f.FSM.Level() >= 3 {
			c.TakeEmailFrom, c.Taken = "usr_"+from, []state.AuditEvent{fsmtest.Event("taken by "+name, "org_"+from, "user.email_lost", f.Now)}
		}
		return c
	}
	email := func(name string) string {
		t.Helper()
		return fsmtest.Get[*state.User](t)(f.View.User("usr_" + name)).Email
	}
	for _, name := range []string{"stranger", "linked", "unlinked", "secured", "banned"} {
		f.Register(name)
	}
	f.Refused(state.CodeEmailTaken, take("early", "stranger"))
	f.Must(state.RaiseLevel{Level: 3})
	for _, name := range []string{"linked", "unlinked", "secured"} {
		f.Must(state.LinkIdentity{Identity: fsmtest.Identity("github", name, name, f.Now), SessionID: "ses_" + name, At: f.Now})
	}
	f.Must(state.UnlinkIdentity{UserID: "usr_unlinked", Provider: "github", At: f.Now})
	f.Must(state.SecureAccount{UserID: "usr_secured", Unlink: true, At: f.Now,
		Password: &state.SetPassword{UserID: "usr_secured", OldHash: "hash of secured", NewHash: "new", At: f.Now}})
	f.Must(state.SetUserDisabled{UserID: "usr_banned", Disabled: true, At: f.Now})
	for _, from := range []string{"linked", "unlinked", "secured", "banned"} {
		f.Refused(state.CodeEmailTaken, take("owner", from))
		if email(from) != from+"@example.org" {
			t.Errorf("%s has lost the address", from)
		}
	}
	other := take("owner", "stranger")
	other.TakeEmailFrom = "usr_linked" // who does not have it
	f.Refused(state.CodeEmailTaken, other)
	taken := take("owner", "stranger")
	taken.User.Username = "linked"
	f.Refused(state.CodeUsernameTaken, taken)
	if email("stranger") == "" {
		t.Error("a refusal has changed something")
	}
	f.Raises(true, func() { f.Must(take("owner", "stranger")) })
	if got := fsmtest.Get[*state.User](t)(f.View.UserByEmail("stranger@example.org")); got == nil || got.ID != "usr_owner" || email("stranger") != "" {
		t.Errorf("the address is %+v's; the stranger has %q", got, email("stranger"))
	}
	if u := fsmtest.Get[*state.User](t)(f.View.UserByName("stranger")); u == nil || u.ID != "usr_stranger" {
		t.Errorf("the stranger's name is %+v's", u)
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "user.email_lost"}, "", 5); len(events) != 1 {
		t.Errorf("%d events, want one", len(events))
	}
	f.Refused(state.CodeEmailTaken, take("third", "stranger")) // whose address it is now, a provider has verified
	f.Must(state.DeleteUser{UserID: "usr_stranger", PasswordHash: "hash of stranger", At: f.Now})
	if email("owner") != "stranger@example.org" || fsmtest.Get[*state.User](t)(f.View.UserByEmail("stranger@example.org")) == nil {
		t.Error("the end of the stranger's account takes the address from its owner")
	}
}

// TestEndExchanged: what was tried a second time ends the session of the first.
func TestEndExchanged(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.RegisterBy(fsmtest.Identity("google", "1", "bob", f.Now), "bob", f.Now))
	signIn := func(once string) state.SignInByIdentity {
		return state.SignInByIdentity{Provider: "google", Subject: "1", MaxSessions: 9, Session: fsmtest.Session("ses_"+once, "usr_bob", f.Now),
			Once: state.Once{Kind: "code", Hash: fsmtest.Hash(once), ExpiresAt: f.Now + 60_000}}
	}
	end := func(once, user string) state.EndExchanged {
		return state.EndExchanged{Hash: fsmtest.Hash(once), UserID: user, At: f.Now, Reason: "code_reused"}
	}
	f.Must(signIn("before")) // an older version could not read who came with it
	f.Must(state.RaiseLevel{Level: 3})
	f.Must(signIn("after"))
	f.Refused(state.CodeInvalid, state.EndExchanged{UserID: "usr_bob"})
	f.Raises(false, func() {
		for _, c := range []state.EndExchanged{end("before", "usr_bob"), end("never", "usr_bob"), end("after", "usr_ada")} {
			if result := f.Must(c); result.Count != 0 {
				t.Errorf("%+v ended a session", c)
			}
		}
	})
	f.Raises(true, func() {
		if result := f.Must(end("after", "usr_bob")); result.Count != 1 {
			t.Errorf("ended: %+v", result)
		}
	})
	if s := fsmtest.Get[*state.Session](t)(f.View.Session("ses_after")); s.EndedAt == 0 || s.EndReason != "code_reused" {
		t.Errorf("session: %+v", s)
	}
	if result := f.Must(end("after", "usr_bob")); result.Count != 0 {
		t.Errorf("ended again: %+v", result)
	}
}

// TestRecordIssuers: identities of before have the issuer that was noted first, others their own.
func TestRecordIssuers(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	link := func(provider, subject, issuer string) state.LinkIdentity {
		i := fsmtest.Identity(provider, subject, "ada", f.Now)
		i.Issuer = issuer
		return state.LinkIdentity{Identity: i, SessionID: "ses_ada", At: f.Now}
	}
	f.Must(link("google", "7", ""))
	f.Must(link("gone", "7", ""))
	issuer := func(provider string) string {
		t.Helper()
		return fsmtest.Get[*state.Identity](t)(f.View.Identity(provider, "7")).Issuer
	}
	if got := issuer("google"); got != "" {
		t.Errorf("issuer %q before one was noted", got)
	}
	keep := state.RecordIssuers{Issuers: state.ProviderIssuers{Issuers: []state.Pair{{Name: "google", Value: "https://a.example"}}}}
	f.Must(state.RaiseLevel{Level: 3})
	f.Must(keep)
	f.Refused(state.CodeConflict, keep)
	f.Must(link("acme", "7", "https://b.example"))
	for provider, want := range map[string]string{"google": "https://a.example", "gone": state.IssuerUnknown, "acme": "https://b.example"} {
		if got := issuer(provider); got != want {
			t.Errorf("%s: issuer %q, want %q", provider, got, want)
		}
	}
	// Linked again it is the same; of another issuer it takes the old one's place.
	if result := f.Must(link("google", "7", "https://a.example")); result.Count != 0 {
		t.Errorf("linked again: %+v", result)
	}
	if result := f.Must(link("google", "7", "https://b.example")); result.Count != 1 || issuer("google") != "https://b.example" {
		t.Errorf("linked with another issuer: %+v, %s", result, issuer("google"))
	}
	if list := fsmtest.Get[[]state.Identity](t)(f.View.IdentitiesAt("google", 10)); len(list) != 1 || list[0].UserID != "usr_ada" {
		t.Errorf("identities: %+v", list)
	}
	if list := fsmtest.Get[[]state.Identity](t)(f.View.IdentitiesAt("goo", 10)); len(list) != 0 {
		t.Errorf("identities of another provider: %+v", list)
	}
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	if i := fsmtest.Get[*state.Identity](t)(other.View.Identity("gone", "7")); i.Issuer != state.IssuerUnknown {
		t.Errorf("restored: %+v", i)
	}
}

func TestLinkIdentity(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(fsmtest.RegisterBy(fsmtest.Identity("google", "1", "bob", f.Now), "bob", f.Now))
	link := func(provider, subject string) state.LinkIdentity {
		return state.LinkIdentity{Identity: fsmtest.Identity(provider, subject, "ada", f.Now), SessionID: "ses_ada", At: f.Now,
			Audit: []state.AuditEvent{fsmtest.Event("link_"+provider+subject, "org_ada", "identity.linked", f.Now)}}
	}
	f.Refused(state.CodeIdentityTaken, link("google", "1"))
	f.Raises(true, func() { // what applications are told of the user may change with it
		if result := f.Must(link("google", "2")); result.Count != 1 {
			t.Errorf("linked: %+v", result)
		}
	})
	if result := f.Must(link("google", "2")); result.Count != 0 {
		t.Errorf("linked again: %+v", result)
	}
	f.Refused(state.CodeConflict, link("google", "3"))
	f.Must(link("github", "1"))
	if got := f.Identities("ada"); !slices.Equal(got, []string{"github", "google"}) {
		t.Errorf("identities: %v", got)
	}
	// A provider whose name begins like another's is another.
	f.Must(link("git", "1"))
	if result := f.Must(state.UnlinkIdentity{UserID: "usr_ada", Provider: "git", At: f.Now}); result.Count != 1 {
		t.Errorf("unlink: %+v", result)
	}
	if got := f.Identities("ada"); !slices.Equal(got, []string{"github", "google"}) {
		t.Errorf("identities: %v", got)
	}
	other := link("gitlab", "1")
	other.SessionID = "ses_bob"
	f.Refused(state.CodeSessionEnded, other)
	late := link("gitlab", "1")
	late.At = f.Now + 2_000_000
	f.Refused(state.CodeSessionEnded, late)
	f.Must(state.EndSession{SessionID: "ses_ada", UserID: "usr_ada", At: f.Now, Reason: "logout"})
	f.Refused(state.CodeSessionEnded, link("gitlab", "1"))
}

func TestUnlinkIdentity_NeverTheLastWayIn(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ada")
	f.Must(fsmtest.RegisterBy(fsmtest.Identity("google", "1", "bob", f.Now), "bob", f.Now))
	unlink := func(name, provider string) state.UnlinkIdentity {
		return state.UnlinkIdentity{UserID: "usr_" + name, Provider: provider, At: f.Now}
	}
	f.Refused(state.CodeNotFound, unlink("ada", "google"))
	f.Refused(state.CodeNotFound, unlink("nobody", "google"))
	f.Refused(state.CodeInvalid, unlink("bob", ""))
	f.Refused(state.CodeLastSignIn, unlink("bob", "google"))
	f.Must(state.LinkIdentity{Identity: fsmtest.Identity("github", "1", "bob", f.Now), SessionID: "ses_bob", At: f.Now})
	f.Raises(true, func() { f.Must(unlink("bob", "google")) })
	f.Refused(state.CodeLastSignIn, unlink("bob", "github"))
	if i := fsmtest.Get[*state.Identity](t)(f.View.Identity("google", "1")); i != nil {
		t.Errorf("still there: %+v", i)
	}
	// With a password there is no last one, and what was taken away can be anybody's.
	f.Must(state.SetPassword{UserID: "usr_bob", NewHash: "hash", KeepSessionID: "ses_bob", At: f.Now})
	f.Must(unlink("bob", "github"))
	f.Must(state.LinkIdentity{Identity: fsmtest.Identity("github", "1", "ada", f.Now), SessionID: "ses_ada", At: f.Now})
	if got := f.Identities("bob"); len(got) != 0 {
		t.Errorf("identities: %v", got)
	}
}
