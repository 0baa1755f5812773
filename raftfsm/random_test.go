package raftfsm_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// randomLog makes a log that exercises every command, most of them with chances to be refused.
func randomLog(t testing.TB, seed uint64, size int) []*raft.Log {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 1))
	now := int64(1_700_000_000_000)
	pick := func(prefix string, n int) string { return prefix + string(rune('a'+random.IntN(n))) }
	actor := func() state.Actor {
		if random.IntN(2) == 0 {
			return fsmtest.Owner(pick("", 6))
		}
		return fsmtest.KeyActor(pick("key_", 20))
	}
	scopes := func() []string {
		all := []string{"*", "events:*", "events:read", "api-keys:manage"}
		return all[random.IntN(len(all)):][:1]
	}
	secret := func() []byte { return fsmtest.Hash(pick("secret ", 26)) }
	var answered *state.Idempotency
	var roster uint64
	var logs []*raft.Log
	for i := 1; i <= size; i++ {
		if random.IntN(20) == 0 {
			logs = append(logs, &raft.Log{Index: uint64(i), Term: 1, Type: raft.LogConfiguration})
			continue
		}
		now += int64(random.IntN(2000)) - 200
		if random.IntN(200) == 0 {
			now += 20 * 60 * 1000
		}
		events := []state.AuditEvent{fsmtest.Event(string(rune('a'+i%26))+string(rune('a'+i/26%26))+string(rune('a'+i/676)), pick("org_", 6), pick("kind.", 3), now)}
		var c state.Command
		switch random.IntN(30) {
		case 0:
			c = fsmtest.Registration(pick("", 6), now)
		case 1:
			c = state.CreateSession{Session: fsmtest.Session(pick("ses_", 26)+pick("", 26), pick("usr_", 6), now), MaxSessions: 3, Audit: events}
		case 2:
			c = state.RefreshSession{SessionID: pick("ses_", 6), PresentedHash: fsmtest.Hash(pick("refresh ses_", 6)), SuccessorHash: fsmtest.Hash(pick("refresh ses_", 6)), At: now, GraceMillis: 1000, ExpiresAt: now + 100_000, ReuseAudit: events}
		case 3:
			c = state.EndSession{SessionID: pick("ses_", 6), UserID: pick("usr_", 6), At: now, Reason: "logout", Audit: events}
		case 4:
			c = state.EndSessions{UserID: pick("usr_", 6), At: now, Reason: "logout_all"}
		case 5:
			c = state.SetPassword{UserID: pick("usr_", 6), OldHash: pick("hash of ", 6), NewHash: pick("hash of ", 6), At: now}
		case 6:
			c = state.CreateOrg{Organization: state.Organization{ID: pick("org_", 26), Name: "x"}, OwnerID: pick("usr_", 6)}
		case 7, 8, 9:
			answered = fsmtest.Idempotency(pick("", 20), pick("", 2), now)
			c = state.CreateKey{Key: state.APIKey{ID: pick("key_", 20), OrganizationID: pick("org_", 6), Hash: secret(), Scopes: scopes()}, Actor: actor(), Audit: events, Idempotency: answered}
		case 10:
			s := scopes()
			c = state.UpdateKey{KeyID: pick("key_", 20), Actor: actor(), Scopes: &s}
		case 11:
			c = state.RotateKey{KeyID: pick("key_", 20), Actor: actor(), OldHash: secret(), NewHash: secret(), At: now, PreviousUntil: now + 1000}
		case 12:
			c = state.RevokeKey{KeyID: pick("key_", 20), Actor: actor(), At: now, Audit: events}
		case 13:
			c = state.TouchKeys{Keys: []state.KeyUse{{KeyID: pick("key_", 20), At: now}}}
		case 14:
			c = state.AppendAudit{Events: events}
		case 15:
			c = state.PutSigningKey{Key: state.SigningKey{ID: pick("kid_", 26), CreatedAt: now}, PreviousID: pick("kid_", 2), PreviousVerifiesTo: now}
		case 16:
			c = state.Prune{IdempotencyBefore: now - 50_000, SessionsBefore: now - 50_000, AuditBefore: now - 100_000, RequestsBefore: now - 50_000, Max: 5}
		case 17:
			c = state.Horizon{Until: now + 5000}
		case 18:
			c = state.PutNode{Node: state.NodeInfo{ID: pick("node_", 3), Version: pick("v", 5)}}
		case 19:
			c = fsmtest.InitCluster(pick("cluster_", 3))
		case 20:
			c = state.SetRoster{Nodes: []string{"node_kept", pick("node_", 8)}, PreviousIndex: roster, KeepFrom: now - 20_000}
			if random.IntN(3) > 0 { // whether it was refused is not known here
				roster = uint64(i)
			}
		case 21:
			c = state.Leave{Leaver: pick("node_", 8), Heir: pick("node_", 8), List: fsmtest.Hash("list"), Mark: now, Applied: uint64(random.IntN(i))}
		case 22:
			c = state.RecordKeyUse{Keys: []state.KeyUses{{KeyID: pick("key_", 20), At: now, IP: pick("192.0.2.", 3), Count: int64(random.IntN(3))}, {KeyID: pick("key_", 20), At: now}}}
		case 23:
			c = state.RevokeKeyBySecret{Hash: secret(), At: now, Previous: random.IntN(2) == 0, Audit: events}
		case 24:
			marks := []state.LossMark{{Millis: int64(random.IntN(3))}, {Millis: now}}
			c = state.ReportLosses{Losses: []state.Loss{{Node: pick("node_", 8), Recorded: now, Short: now, Empty: now, Marks: marks}}}
		case 25:
			c = state.RestoreShares{Seen: uint64(max(i-random.IntN(60), 0)), Refill: random.IntN(2) == 0, Audit: events}
		default:
			c = randomOrgChange(random, now, events)
		}
		if random.IntN(6) == 0 {
			c = randomSignIn(random, now, events)
		}
		e := state.Envelope{ProposedAt: now, Command: c}
		e.RequestID[0], e.RequestID[1] = 1, byte(random.IntN(200))
		logs = append(logs, fsmtest.LogOf(t, uint64(i), e))
	}
	return logs
}

// randomSignIn is one command of sign-in with a provider, most of them with chances to be refused.
func randomSignIn(random *rand.Rand, now int64, events []state.AuditEvent) state.Command {
	pick := func(prefix string, n int) string { return prefix + string(rune('a'+random.IntN(n))) }
	once := state.Once{Kind: "test", Hash: fsmtest.Hash(pick("once ", 26) + pick("", 3)), ExpiresAt: now + int64(random.IntN(600_000)) - 300_000}
	who := fsmtest.Identity(pick("provider-", 2), pick("subject ", 9), pick("", 6), now)
	switch random.IntN(5) {
	case 0:
		return state.UseOnce{Once: once, Audit: events}
	case 1:
		return fsmtest.RegisterBy(who, pick("", 12), now)
	case 2:
		return state.SignInByIdentity{Provider: who.Provider, Subject: who.Subject, Once: once, MaxSessions: 3,
			Session: fsmtest.Session(pick("ses_o", 26)+pick("", 26), who.UserID, now), Audit: events}
	case 3:
		return state.LinkIdentity{Identity: who, SessionID: strings.Replace(who.UserID, "usr_", "ses_", 1), At: now, Audit: events}
	}
	return state.UnlinkIdentity{UserID: who.UserID, Provider: who.Provider, At: now, Audit: events}
}

// randomOrgChange is one command about organizations and accounts, most of them with chances to be refused.
func randomOrgChange(random *rand.Rand, now int64, events []state.AuditEvent) state.Command {
	pick := func(prefix string, n int) string { return prefix + string(rune('a'+random.IntN(n))) }
	roles := []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer}
	role := roles[random.IntN(len(roles))]
	actor := fsmtest.Owner(pick("", 6))
	if random.IntN(4) == 0 {
		actor = fsmtest.KeyActor(pick("key_", 20))
	}
	org, user := pick("org_", 26), pick("usr_", 6)
	switch random.IntN(10) {
	case 0:
		name := pick("name ", 26)
		return state.UpdateOrg{OrganizationID: org, Actor: actor, Name: &name, At: now, Audit: events}
	case 1:
		return state.DeleteOrg{OrganizationID: org, Actor: actor, At: now, Audit: events}
	case 2, 3, 4:
		return state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: user, Role: role, CreatedAt: now}, Actor: actor, Audit: events}
	case 5:
		return state.UpdateMember{OrganizationID: org, UserID: user, Role: role, Actor: actor, At: now, Audit: events}
	case 6:
		return state.RemoveMember{OrganizationID: org, UserID: user, Actor: actor, At: now, Audit: events}
	case 7:
		return state.TransferOrg{OrganizationID: org, ToUserID: user, Actor: actor, At: now, Audit: events}
	case 8:
		return state.SetPlan{OrganizationID: org, Plan: pick("plan ", 3), At: now, Audit: events}
	}
	if random.IntN(3) == 0 {
		return state.DeleteUser{UserID: user, PasswordHash: "hash of " + strings.TrimPrefix(user, "usr_"), At: now, Audit: events}
	}
	return state.SetUserDisabled{UserID: user, Disabled: random.IntN(2) == 0, At: now, Reason: "disabled", Audit: events}
}
