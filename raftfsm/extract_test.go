package raftfsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/rules"
	"sluice/raftfsm/state"
)

const millisADay = 24 * 60 * 60 * 1000

var someMetadata = state.NewMetadata(map[string]string{"plan": "pro"})

// undoing is a state with the users ada and bob, and with ada's organization org_t.
type undoing struct{ *fsmtest.Fixture }

func newUndoing(t *testing.T, level uint64) undoing {
	u := undoing{fsmtest.Fresh(t)}
	u.Must(state.RaiseLevel{Level: level})
	u.Register("ada")
	u.Register("bob")
	u.CreateOrg("org_t", "ada")
	return u
}

// addKey creates a key in org_t. maker is a user or a key.
func (u undoing) addKey(id, maker, owner string) {
	u.T.Helper()
	key := fsmtest.NewKey(id, "org_t", u.Now, "*")
	key.CreatedBy, key.Owner, key.Metadata = maker, owner, someMetadata
	u.Must(state.CreateKey{Key: key, Actor: byOperator})
}

func (u undoing) rotate(id string) {
	u.T.Helper()
	u.Now++
	u.Must(state.RotateKey{KeyID: id, OldHash: fsmtest.Hash("secret " + id), NewHash: fsmtest.Hash("new " + id), At: u.Now, Actor: byOperator})
}

func (u undoing) extract(what raftfsm.Selection) []state.BackupRow {
	u.T.Helper()
	return fsmtest.Get[[]state.BackupRow](u.T)(raftfsm.Extract(bytes.NewReader(fsmtest.TakeSnapshot(u.T, u.FSM)), what))
}

// pass lets days go by, and the leader erase what is due.
func (u undoing) pass(days int64) {
	u.T.Helper()
	u.Now += days * millisADay
	u.Must(state.Prune{})
	for u.Must(state.PruneEnded{Before: u.Now - 7*millisADay}).Outcome == state.OutcomeMore {
	}
}

// imports wants the results in odd by the rows' ids, and otherwise state.RowDone or state.RowExists.
func (u undoing) imports(rows []state.BackupRow, odd map[string]byte) {
	u.T.Helper()
	var codes string
	for steps := 0; len(codes) < len(rows); steps++ {
		if steps > 20 {
			u.T.Fatalf("%d of %d rows have a result after 20 entries", len(codes), len(rows))
		}
		codes += u.Must(state.ImportBackup{Rows: rows[len(codes):]}).Rows
	}
	got := map[string]byte{}
	for i, row := range rows {
		switch code := codes[i]; {
		case code == state.RowDone || code == state.RowExists:
		case row.User != nil:
			got[row.User.ID] = code
		case row.Organization != nil:
			got[row.Organization.ID] = code
		case row.Member != nil:
			got["member "+row.Member.UserID] = code
		case row.Owner != nil:
			got[row.Owner.ID] = code
		default:
			got[row.Key.ID] = code
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(odd) {
		u.T.Errorf("the unusual results are %v, want %v", got, odd)
	}
}

// wantSecrets checks the state of the key that has each secret. "" means that no key has it.
func (u undoing) wantSecrets(want map[string]string) {
	u.T.Helper()
	for secret, wanted := range want {
		got := ""
		if auth := fsmtest.Get[*state.KeyAuth](u.T)(u.View.KeyAuth(fsmtest.Hash32(secret))); auth != nil {
			got = auth.Resolve(u.Now)
		}
		if got != wanted {
			u.T.Errorf("%q is %q, want %q", secret, got, wanted)
		}
	}
}

func (u undoing) key(id string) *state.APIKey { return fsmtest.Get[*state.APIKey](u.T)(u.View.Key(id)) }

func (u undoing) user(id string) *state.User { return fsmtest.Get[*state.User](u.T)(u.View.User(id)) }

func (u undoing) role(org, user string) string {
	if m := fsmtest.Get[*state.Membership](u.T)(u.View.Membership(org, user)); m != nil {
		return m.Role
	}
	return ""
}

func (u undoing) join(org, user, role string) {
	u.T.Helper()
	u.Must(state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: user, Role: role}, Actor: byOperator})
}

func (u undoing) deleteOwner(id string) {
	u.T.Helper()
	u.Must(state.DeleteOwner{OrganizationID: "org_t", Owner: id, Actor: byOperator, KeepUntil: u.Now + 1})
}

var teamOnly = raftfsm.Selection{Organization: "org_t"}

func TestImportBackup_UndoesOnlyTheOrganizationsDeletion(t *testing.T) {
	t.Parallel()
	for name, erase := range map[string]func(undoing){"at once": func(undoing) {}, "after 29 days": func(u undoing) { u.pass(29) }} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := newUndoing(t, state.Level7) // the backup is from before the upgrade
			u.Register("cem")
			u.Register("dan")
			u.join("org_t", "usr_bob", state.RoleAdmin)
			u.join("org_t", "usr_cem", state.RoleAdmin)
			u.join("org_t", "usr_dan", state.RoleAdmin)
			for _, id := range []string{"same", "revoked", "rotated", "disabled", "narrowed", "leaked"} {
				u.addKey("key_"+id, "usr_ada", "")
			}
			u.addKey("key_a_child", "key_same", "acme")
			u.addKey("key_heir", "key_disabled", "acme")
			u.addKey("key_unpaid", "usr_ada", "unpaid")
			u.addKey("key_left", "usr_ada", "left")
			u.Must(state.UpdateOwner{OrganizationID: "org_t", Owner: "acme", Name: new("Acme"), Actor: byOperator})
			u.Must(state.UpdateOwner{OrganizationID: "org_t", Owner: "left", Name: new("Left"), Actor: byOperator})
			rows, same, child := u.extract(teamOnly), u.key("key_same"), u.key("key_a_child")

			u.Must(state.RaiseLevel{Level: state.Level8})
			u.Must(state.RevokeKey{KeyID: "key_revoked", Actor: byOperator, At: u.Now})
			u.rotate("key_rotated")
			u.Must(state.UpdateKey{KeyID: "key_disabled", Enabled: new(false), Actor: byOperator})
			u.Must(state.UpdateKey{KeyID: "key_narrowed", Networks: new(state.Networks("10.0.0.0/8")), Actor: byOperator})
			u.Must(state.UpdateOwner{OrganizationID: "org_t", Owner: "unpaid", Enabled: new(false), Actor: byOperator})
			u.deleteOwner("left")
			u.addKey("key_newer", "usr_ada", "")
			u.Must(state.UpdateMember{OrganizationID: "org_t", UserID: "usr_bob", Role: state.RoleViewer, Actor: byOperator})
			u.Must(state.RemoveMember{OrganizationID: "org_t", UserID: "usr_cem", Actor: byOperator})
			u.Must(state.DeleteUser{UserID: "usr_dan", Operator: true, At: u.Now})
			u.Must(state.DeleteOrg{OrganizationID: "org_t", Actor: byOperator, At: u.Now})
			erase(u)
			u.Must(state.RevokeKeyBySecret{Hash: fsmtest.Hash("secret key_leaked"), At: u.Now})

			odd := map[string]byte{
				"key_revoked": state.RowRevoked, "key_leaked": state.RowRevoked, "key_rotated": state.RowNewerSecret,
				"left": state.RowDeletedAlone, "key_left": state.RowDeletedAlone,
				"member usr_cem": state.RowDeletedAlone, "usr_dan": state.RowDeletedAlone, "member usr_dan": state.RowNoOwner,
			}
			narrowed := state.KeyEnabled
			if erased := u.key("key_narrowed"); erased.Networks == "" {
				odd["key_narrowed"], narrowed = state.RowRestricted, state.KeyDisabled
			}
			u.imports(rows, odd)
			u.pass(1) // the erasure must not go on
			u.wantSecrets(map[string]string{
				"secret key_same": state.KeyEnabled, "secret key_a_child": state.KeyEnabled, "new key_rotated": state.KeyDisabled,
				"secret key_disabled": state.KeyDisabled, "secret key_heir": state.KeyDisabled, "secret key_unpaid": state.KeyDisabled,
				"secret key_revoked": state.KeyRevoked, "secret key_leaked": state.KeyRevoked, "secret key_left": state.KeyRevoked,
				"secret key_newer": state.KeyRevoked, "secret key_narrowed": narrowed,
			})
			for _, want := range []*state.APIKey{same, child} {
				if got := u.key(want.ID); !reflect.DeepEqual(got, want) {
					t.Errorf("a key has returned as\n%+v, want\n%+v", got, want)
				}
			}
			if key := u.key("key_rotated"); key.PreviousUntil != 0 {
				t.Errorf("the replaced secret works until %d, want never", key.PreviousUntil)
			}
			if got := u.role("org_t", "usr_ada") + " " + u.role("org_t", "usr_bob") + " " + u.role("org_t", "usr_cem"); got != "owner viewer " {
				t.Errorf("the roles are %q, want those at the deletion", got)
			}
			org := fsmtest.Get[*state.Organization](t)(u.View.Organization("org_t"))
			if acme := fsmtest.Get[*state.Owner](t)(u.View.Owner("org_t", "acme")); acme == nil || acme.Name != "Acme" || org.Keys != 7 || org.Owners != 2 {
				t.Errorf("acme is %+v among %d owners and %d keys, want Acme, 2 and 7", acme, org.Owners, org.Keys)
			}
		})
	}
}

func TestImportBackup_AfterThirtyDaysTheBackupDecides(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	u.addKey("key_maker", "usr_ada", "")
	u.addKey("key_child", "key_maker", "acme")
	rows, maker := u.extract(teamOnly), u.key("key_maker")
	u.Must(state.DeleteOrg{OrganizationID: "org_t", Actor: byOperator, At: u.Now})
	u.pass(0)
	if key := u.key("key_child"); key == nil || key.Name != "" || key.Owner == "acme" || key.Metadata != "" {
		t.Errorf("erasure has left %+v, want a record without name, owner and metadata", key)
	}
	u.pass(31)
	u.wantSecrets(map[string]string{"secret key_maker": "", "secret key_child": ""})
	u.FSM.Preview(t, func(b *batch.Batch) {
		if left := b.Scan(record.Tombstone.Prefix(), nil, 9); len(left) > 0 {
			t.Errorf("%d tombstones are left, want none", len(left))
		}
	})
	withoutMaker := append(rows[:len(rows)-2:len(rows)-2], rows[len(rows)-1])
	u.imports(withoutMaker, map[string]byte{"key_child": state.RowNoOwner})
	u.imports(rows, nil)
	u.wantSecrets(map[string]string{"secret key_maker": state.KeyEnabled, "secret key_child": state.KeyEnabled})
	if got := u.key("key_maker"); !reflect.DeepEqual(got, maker) {
		t.Errorf("the key has returned as\n%+v, want\n%+v", got, maker)
	}
}

func TestImportBackup_Owner(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	for _, id := range []string{"same", "revoked", "leaked"} {
		u.addKey("key_"+id, "usr_ada", "acme")
	}
	u.addKey("key_other", "usr_ada", "bolt")
	u.Must(state.UpdateOwner{OrganizationID: "org_t", Owner: "acme", Name: new("Acme"), Metadata: &someMetadata, Actor: byOperator})
	rows, same := u.extract(raftfsm.Selection{Owner: "acme"}), u.key("key_same")
	u.Must(state.RevokeKey{KeyID: "key_revoked", Actor: byOperator, At: u.Now})
	u.deleteOwner("acme")
	deletedAt := u.key("key_same").RevokedAt
	u.deleteOwner("bolt")
	u.pass(8)
	u.Must(state.RevokeDeletedKey{KeyID: "key_leaked"})
	u.Refused(state.CodeNotFound, state.RevokeDeletedKey{KeyID: "key_revoked"})

	u.imports(rows, map[string]byte{"key_revoked": state.RowRevoked, "key_leaked": state.RowRevoked})
	u.wantSecrets(map[string]string{
		"secret key_same": state.KeyEnabled, "secret key_revoked": state.KeyRevoked, "secret key_leaked": state.KeyRevoked, "secret key_other": state.KeyRevoked,
	})
	same.InterruptedAt = deletedAt
	acme := fsmtest.Get[*state.Owner](t)(u.View.Owner("org_t", "acme"))
	if got := u.key("key_same"); !reflect.DeepEqual(got, same) || acme == nil || acme.Name != "Acme" || acme.Metadata != someMetadata {
		t.Errorf("the owner has returned as %+v, and its key as\n%+v, want\n%+v", acme, got, same)
	}
	u.Must(state.RevokeKey{KeyID: "key_same", Actor: byOperator, At: u.Now})
	u.imports(rows, map[string]byte{"key_same": state.RowRevoked, "key_revoked": state.RowRevoked, "key_leaked": state.RowRevoked})
}

func TestImportBackup_UserGetsOnlyTheWaysInThatTheDeletionEnded(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	for i, test := range []struct {
		name    string
		change  func(user *state.User) state.Command
		want    func(user *state.User) // changes the backup's user into the one that must return
		without string                 // the provider whose identity must not return; "*" for both
		odd     bool
	}{
		{name: "nothing", change: func(*state.User) state.Command { return state.Barrier{} }, want: func(*state.User) {}},
		{name: "a new hash of the password", want: func(*state.User) {}, change: func(user *state.User) state.Command {
			return state.ReplacePassword{UserID: user.ID, OldHash: user.PasswordHash, NewHash: "rehashed"}
		}},
		{name: "a used recovery code", want: func(user *state.User) { user.RecoveryHashes = "two" }, change: func(user *state.User) state.Command {
			return state.UseCode{UserID: user.ID, FactorAt: 5, RecoveryHash: "one"}
		}},
		{name: "a used code", want: func(user *state.User) { user.TOTPStep = 9 }, change: func(user *state.User) state.Command {
			return state.UseCode{UserID: user.ID, FactorAt: 5, Step: 9}
		}},
		{name: "disabled", want: func(user *state.User) { user.DisabledAt = 7 }, change: func(user *state.User) state.Command {
			return state.SetUserDisabled{UserID: user.ID, Disabled: true, At: 7}
		}},
		{name: "all keys revoked", want: func(user *state.User) { user.KeysRevokedAt = 7 }, change: func(user *state.User) state.Command {
			return state.SecureAccount{UserID: user.ID, AllKeys: true, At: 7}
		}},
		{name: "password", odd: true, want: func(user *state.User) { user.PasswordHash = "" }, change: func(user *state.User) state.Command {
			return state.SetPassword{UserID: user.ID, OldHash: user.PasswordHash, NewHash: "new"}
		}},
		{name: "address", odd: true, want: func(user *state.User) { user.Email = "" }, change: func(user *state.User) state.Command {
			return state.SetEmail{UserID: user.ID, OldEmail: user.Email, NewEmail: "new@example.org"}
		}},
		{name: "identity", odd: true, without: "github", want: func(*state.User) {}, change: func(user *state.User) state.Command {
			return state.UnlinkIdentity{UserID: user.ID, Provider: "github"}
		}},
		{name: "second factor", odd: true, without: "*", want: func(user *state.User) {
			user.PasswordHash, user.Unclaimed = "", state.UsedElsewhere
			user.FactorAt, user.SealedTOTP, user.RecoveryHashes = 0, "", ""
		}, change: func(user *state.User) state.Command {
			return state.SetSecondFactor{UserID: user.ID, OldFactorAt: 5, SealedSeed: []byte("new"), At: 6}
		}},
		{name: "has left", want: func(user *state.User) { user.DisabledAt, user.KeepSellerKeys = 7, true }, change: func(user *state.User) state.Command {
			u.Must(state.RaiseLevel{Level: state.Level12}) // so this case must be the last
			return state.SetUserDisabled{UserID: user.ID, Disabled: true, At: 7, KeepSellerKeys: true}
		}},
	} {
		name := fmt.Sprint("user", i)
		id := "usr_" + name
		u.Register(name)
		u.Must(state.SetSecondFactor{UserID: id, SessionID: "ses_" + name, SealedSeed: []byte("seed"), RecoveryHashes: "one two", At: 5})
		var providers []string
		for _, provider := range []string{"github", "google"} {
			u.Must(state.LinkIdentity{Identity: fsmtest.Identity(provider, name, name, u.Now), SessionID: "ses_" + name})
			if test.without != provider && test.without != "*" {
				providers = append(providers, provider)
			}
		}
		rows, want := u.extract(raftfsm.Selection{User: name}), u.user(id)
		u.Must(test.change(want))
		u.Must(state.DeleteUser{UserID: id, Operator: true, At: u.Now})
		odd := map[string]byte{}
		if test.odd {
			odd[id] = state.RowRestricted
		}
		u.imports(rows, odd)
		test.want(want)
		if got := u.user(id); *got != *want || fmt.Sprint(u.Identities(name)) != fmt.Sprint(providers) {
			t.Errorf("%s: the user has returned with %v as\n%+v, want %v and\n%+v", test.name, u.Identities(name), got, providers, want)
		}
	}
}

func TestImportBackup_UserWithOrganizations(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	u.CreateOrg("org_closed", "ada")
	u.CreateOrg("org_bobs", "bob")
	u.join("org_bobs", "usr_ada", state.RoleAdmin)
	u.CreateKey("key_personal", "ada")
	u.addKey("key_team", "usr_ada", "")
	rows := u.extract(raftfsm.Selection{User: "Ada@example.org"})

	u.Must(state.DeleteOrg{OrganizationID: "org_closed", Actor: fsmtest.Owner("ada"), At: u.Now})
	step := []state.AuditEvent{{Detail: []state.Pair{{Name: "reason", Value: "account_deleted"}}}}
	u.Must(state.DeleteOrg{OrganizationID: "org_t", Actor: byOperator, At: u.Now, Audit: step})
	u.Must(state.RemoveMember{OrganizationID: "org_bobs", UserID: "usr_ada", Actor: byOperator, Audit: step})
	u.Must(state.DeleteUser{UserID: "usr_ada", Operator: true, At: u.Now})
	u.pass(1)
	newcomer := fsmtest.Registration("eve", u.Now)
	newcomer.User.Email = "ada@example.org"
	u.Must(newcomer)

	u.imports(rows, map[string]byte{"usr_ada": state.RowRestricted, "org_closed": state.RowDeletedAlone, "member usr_ada": state.RowNoOwner})
	u.wantSecrets(map[string]string{"secret key_personal": state.KeyEnabled, "secret key_team": state.KeyEnabled})
	if got := u.role("org_ada", "usr_ada") + " " + u.role("org_t", "usr_ada") + " " + u.role("org_bobs", "usr_ada"); got != "owner owner admin" {
		t.Errorf("the roles are %q, want owner, owner and admin", got)
	}
	holder := fsmtest.Get[*state.User](t)(u.View.UserByEmail("ada@example.org"))
	if key := u.key("key_personal"); holder.ID != "usr_eve" || key.OrganizationID != "org_ada" {
		t.Errorf("%s has the address and %s the key, want usr_eve and org_ada", holder.ID, key.OrganizationID)
	}
}

func TestImportBackup_CarriesNewerKeysOverARestore(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	for _, id := range []string{"revoked", "rotated", "disabled", "again"} {
		u.addKey("key_"+id, "usr_ada", "")
	}
	older := fsmtest.TakeSnapshot(t, u.FSM)
	u.Register("cem")
	u.join("org_t", "usr_cem", state.RoleAdmin)
	u.addKey("key_newer", "usr_cem", "acme")
	u.Must(state.RevokeKey{KeyID: "key_revoked", Actor: byOperator, At: u.Now})
	u.rotate("key_rotated")
	u.Must(state.UpdateKey{KeyID: "key_disabled", Enabled: new(false), Actor: byOperator})
	rows := u.extract(teamOnly)
	if err := u.FSM.Restore(fsmtest.Reader(older)); err != nil {
		t.Fatal(err)
	}
	u.rotate("key_again")

	u.imports(rows, map[string]byte{
		"key_revoked": state.RowUpdated, "key_rotated": state.RowUpdated, "key_disabled": state.RowUpdated, "key_again": state.RowKeyTaken,
	})
	u.wantSecrets(map[string]string{
		"secret key_newer": state.KeyEnabled, "new key_rotated": state.KeyEnabled, "new key_again": state.KeyEnabled,
		"secret key_revoked": state.KeyRevoked, "secret key_disabled": state.KeyDisabled,
	})
	if role := u.role("org_t", "usr_cem"); role != state.RoleAdmin {
		t.Errorf("the newer member has the role %q, want admin", role)
	}
}

func TestImportBackup_RepeatsNoRevocationThatWasUndone(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	u.addKey("key_maker", "usr_ada", "")
	u.addKey("key_child", "key_maker", "")
	u.Must(state.RevokeKeyAmongAll{KeyID: "key_maker", At: u.Now})
	rows := u.extract(teamOnly)
	u.Must(state.ReinstateKeys{KeyIDs: []string{"key_maker"}})
	u.imports(rows, nil)
	u.wantSecrets(map[string]string{"secret key_maker": state.KeyEnabled, "secret key_child": state.KeyEnabled})
}

func TestImportBackup_CarriesLeaksOverARestore(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	u.addKey("key_leaked", "usr_ada", "")
	u.addKey("key_maker", "usr_ada", "")
	u.addKey("key_child", "key_maker", "")
	for _, id := range []string{"key_leaked", "key_maker"} {
		u.Must(state.RevokeKeyAmongAll{KeyID: id, At: u.Now})
	}
	older := fsmtest.TakeSnapshot(t, u.FSM)
	for _, id := range []string{"key_leaked", "key_child"} {
		u.Must(state.RevokeKeyBySecret{Hash: fsmtest.Hash("secret " + id), At: u.Now})
	}
	rows := u.extract(teamOnly)
	if err := u.FSM.Restore(fsmtest.Reader(older)); err != nil {
		t.Fatal(err)
	}
	u.imports(rows, map[string]byte{"key_leaked": state.RowUpdated, "key_child": state.RowUpdated})
	u.Must(state.ReinstateKeys{KeyIDs: []string{"key_leaked", "key_maker", "key_child"}})
	u.wantSecrets(map[string]string{"secret key_maker": state.KeyEnabled, "secret key_leaked": state.KeyRevoked, "secret key_child": state.KeyRevoked})
}

// The newer backup knows which revocation each key is under. Undoing the one that the restore has brought back must not revive them.
func TestImportBackup_CarriesRunsOverARestore(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level9)
	revokeAll := func(ids ...string) int64 {
		run := u.Must(state.StartRevocationRun{OrganizationID: "org_t"}).Run
		for _, id := range ids {
			u.Must(state.RevokeKeyAmongAll{KeyID: id, At: u.Now, Run: run})
		}
		return run
	}
	ids := []string{"key_same", "key_named", "key_again", "key_later"}
	for _, id := range ids {
		u.addKey(id, "usr_ada", "")
	}
	first := revokeAll("key_same", "key_named", "key_again")
	older := fsmtest.TakeSnapshot(t, u.FSM)
	u.Must(state.RevokeKey{KeyID: "key_named", Actor: byOperator, At: u.Now})
	u.Must(state.ReinstateKeys{KeyIDs: []string{"key_again"}})
	second := revokeAll("key_again", "key_later")
	rows := u.extract(teamOnly)
	if err := u.FSM.Restore(fsmtest.Reader(older)); err != nil {
		t.Fatal(err)
	}
	u.imports(rows, map[string]byte{"key_named": state.RowUpdated, "key_again": state.RowUpdated, "key_later": state.RowUpdated})
	u.imports(rows, nil)

	want := []state.RevocationRun{{Start: first}, {Start: second}}
	if got, err := u.View.RevocationRuns("org_t"); !reflect.DeepEqual(got, want) || err != nil {
		t.Errorf("the runs are %+v, %v; want %+v", got, err, want)
	}
	u.Must(state.ReinstateKeys{KeyIDs: ids, OnlyAllKeys: true, Run: first})
	u.wantSecrets(map[string]string{
		"secret key_same": state.KeyEnabled, "secret key_named": state.KeyRevoked,
		"secret key_again": state.KeyRevoked, "secret key_later": state.KeyRevoked,
	})
	u.Must(state.ReinstateKeys{KeyIDs: ids, OnlyAllKeys: true, Run: second})
	u.wantSecrets(map[string]string{
		"secret key_named": state.KeyRevoked, "secret key_again": state.KeyEnabled, "secret key_later": state.KeyEnabled,
	})
}

// A node of 0.8.0 knows no runs, and must have the same records.
func TestImportBackup_StoresNoRunBelowLevel9(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	u.addKey("key_revoked", "usr_ada", "")
	u.addKey("key_live", "usr_ada", "")
	u.Must(state.RevokeKeyAmongAll{KeyID: "key_revoked", At: u.Now, Run: 1})
	var rows []state.BackupRow
	for _, id := range []string{"key_revoked", "key_live"} {
		key := u.key(id)
		key.RevokedAt = u.Now + 1
		rows = append(rows, state.BackupRow{Key: key, Cause: state.CauseAllKeys, Run: 1})
	}
	u.imports(rows, map[string]byte{"key_live": state.RowUpdated})
	for _, r := range fsmtest.Get[[]state.Revocation](t)(u.View.Revocations("org_t", "", 9)) {
		if r.Run != 0 {
			t.Errorf("%s has the run %d, want none", r.KeyID, r.Run)
		}
	}
	if runs, err := u.View.RevocationRuns("org_t"); runs != nil || err != nil {
		t.Errorf("the runs are %+v, %v; want none", runs, err)
	}
}

func TestRevocationRuns_AreBoundedAndExpire(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level9)
	runs := func() []state.RevocationRun {
		return fsmtest.Get[[]state.RevocationRun](t)(u.View.RevocationRuns("org_t"))
	}
	u.Refused(state.CodeNotFound, state.StartRevocationRun{OrganizationID: "org_none"})
	standing := u.Must(state.StartRevocationRun{OrganizationID: "org_t"}).Run
	for range 300 {
		u.Must(state.UndoRevocationRun{OrganizationID: "org_t", Run: u.Must(state.StartRevocationRun{OrganizationID: "org_t"}).Run})
	}
	u.pass(8)
	u.Must(state.UndoRevocationRun{OrganizationID: "org_t", Run: standing})
	if got := runs(); len(got) != 256 || got[0] != (state.RevocationRun{Start: standing}) {
		t.Errorf("the runs are %+v, want 256 that begin with the one at %d, which is too old to be undone", got, standing)
	}
	u.pass(23)
	if got := runs(); got != nil {
		t.Errorf("%d runs are left after 31 days, want none", len(got))
	}
}

// Below level 8, erasure has left the keys that usage names with their hashes, but without their scopes and networks.
func TestImportBackup_RevivesNoKeyThatItHasNoRowFor(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	rows := u.extract(teamOnly)
	u.Must(state.DeleteOrg{OrganizationID: "org_t", Actor: fsmtest.Owner("ada"), At: u.Now})
	const keys = 600 // more than one entry takes
	changes, _ := u.FSM.Preview(t, func(b *batch.Batch) {
		for i := range keys {
			rules.PutKey(b, &state.APIKey{ID: fmt.Sprint("key_", i), OrganizationID: "org_t", Hash: fsmtest.Hash(fmt.Sprint(i))})
		}
	})
	u.FSM.Overwrite(t, changes)
	u.imports(rows, nil)
	for i := range keys {
		if key := u.key(fmt.Sprint("key_", i)); key.RevokedAt == 0 {
			t.Fatalf("%s works, want it revoked", key.ID)
		}
	}
}

func TestExtract_RefusesWhatIsMissingOrAmbiguous(t *testing.T) {
	t.Parallel()
	u := newUndoing(t, state.Level8)
	u.addKey("key_1", "usr_ada", "acme")
	u.Must(state.UpdateOwner{OrganizationID: "org_bob", Owner: "acme", Name: new("Acme"), Actor: byOperator})
	u.Must(state.UpdateOrg{OrganizationID: "org_t", Name: new("bob"), Actor: byOperator})
	snapshot := fsmtest.TakeSnapshot(t, u.FSM)
	for _, what := range []raftfsm.Selection{{User: "eve"}, {Organization: "default"}, {Organization: "bob"}, {Owner: "acme"}, {Owner: "acme", Organization: "ada"}} {
		if rows, err := raftfsm.Extract(bytes.NewReader(snapshot), what); !errors.Is(err, raftfsm.ErrSelection) {
			t.Errorf("%+v gives %d rows and %v, want ErrSelection", what, len(rows), err)
		}
	}
	if rows := u.extract(raftfsm.Selection{Owner: "acme", Organization: "org_t"}); len(rows) != 1 || rows[0].Key == nil {
		t.Errorf("the owner in org_t has the rows %+v, want its key", rows)
	}
}
