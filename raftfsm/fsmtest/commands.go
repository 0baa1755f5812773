package fsmtest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"sluice/raftfsm/state"
)

// Hash returns text padded or cut to 32 bytes, as a readable stand-in for a hash.
func Hash(text string) []byte {
	h := make([]byte, 32)
	copy(h, text)
	return h
}

// Hash32 returns Hash as an array.
func Hash32(text string) (h [32]byte) { return [32]byte(Hash(text)) }

// Event returns an audit event with the id evt_<id>.
func Event(id, org, name string, at int64) state.AuditEvent {
	return state.AuditEvent{ID: "evt_" + id, OrganizationID: org, Event: name, ActorType: "user", ActorID: "usr_1", At: at, Result: "success"}
}

// Registration returns a command that creates the user usr_<name> with the organization org_<name> and the session ses_<name>.
func Registration(name string, now int64) state.RegisterUser {
	return state.RegisterUser{
		User:         state.User{ID: "usr_" + name, Username: name, Email: name + "@example.org", PasswordHash: "hash of " + name, CreatedAt: now, PersonalOrg: "org_" + name},
		Organization: state.Organization{ID: "org_" + name, Name: name, Personal: true, CreatedAt: now, CreatedBy: "usr_" + name},
		Session:      Session("ses_"+name, "usr_"+name, now),
		Audit:        []state.AuditEvent{Event("reg_"+name, "org_"+name, "user.registered", now)},
	}
}

// Session returns a session that lasts 1,000 seconds. Its refresh hash is Hash("refresh <id>").
func Session(id, user string, now int64) state.Session {
	return state.Session{ID: id, UserID: user, CreatedAt: now, RefreshedAt: now, ExpiresAt: now + 1_000_000, RefreshHash: Hash("refresh " + id), UserAgent: "test"}
}

// Owner returns usr_<name> as the actor of a command that needs an owner or an admin.
func Owner(name string) state.Actor {
	return state.Actor{UserID: "usr_" + name, Roles: []string{state.RoleOwner, state.RoleAdmin}}
}

// KeyActor returns a key as the actor of a command that manages keys.
func KeyActor(id string) state.Actor {
	return state.Actor{KeyID: id, Scopes: []string{"api-keys:manage"}}
}

// NewKey returns a live API key whose hash is Hash("secret <id>").
func NewKey(id, org string, now int64, scopes ...string) state.APIKey {
	return state.APIKey{ID: id, OrganizationID: org, Name: id, Hash: Hash("secret " + id), Prefix: "sk_live_", Scopes: scopes, Environment: "live", CreatedAt: now}
}

// Idempotency returns the stored answer to a request with an Idempotency-Key.
func Idempotency(scope, fingerprint string, at int64) *state.Idempotency {
	return &state.Idempotency{Scope: Hash(scope), Fingerprint: Hash(fingerprint), Status: 201, SealedBody: []byte(fmt.Sprintf("answer to %s", fingerprint)), CreatedAt: at}
}

// InitCluster returns the first command of the cluster with this id.
func InitCluster(id string) state.InitCluster {
	return state.InitCluster{
		Secrets:    state.ClusterSecrets{ClusterID: id, BucketKey: Hash("bucket")[:16], SealedRefreshKey: []byte("sealed"), SealedCheck: []byte("check")},
		SigningKey: state.SigningKey{ID: "kid_1", Algorithm: "HS256", SealedSecret: []byte("sealed"), CreatedAt: 1, SignsFrom: 1},
	}
}

// GossipKeyring returns a command that stores a keyring with the keys ids.
func GossipKeyring(version uint64, primary string, ids ...string) state.PutGossipKeyring {
	k := state.GossipKeyring{Version: version, Primary: primary}
	for i, id := range ids {
		k.Keys = append(k.Keys, state.GossipKey{ID: id, Sealed: bytes.Repeat([]byte{byte(i + 1)}, 61), InstalledAt: 1_700_000_000_000 + int64(i)})
	}
	return state.PutGossipKeyring{Keyring: k}
}

// Identity returns an identity of usr_<name> at a provider.
func Identity(provider, subject, name string, now int64) state.Identity {
	return state.Identity{Provider: provider, Subject: subject, UserID: "usr_" + name, Email: name + "@example.org", CreatedAt: now}
}

// RegisterBy returns a command that creates usr_<name> with an identity and without a password.
func RegisterBy(who state.Identity, name string, now int64) state.RegisterIdentity {
	r := Registration(name, now)
	r.User.PasswordHash = ""
	who.UserID = r.User.ID
	return state.RegisterIdentity{User: r.User, Organization: r.Organization, Identity: who, Session: r.Session, Audit: r.Audit}
}

// BucketName returns the name of the bucket with the number i.
func BucketName(i int) []byte {
	name := make([]byte, 16)
	binary.BigEndian.PutUint64(name, uint64(i))
	return name
}

// ResetOf returns a command that resets the buckets with these numbers.
func ResetOf(at int64, algorithm uint8, window int64, buckets ...int) state.ResetBucket {
	c := state.ResetBucket{At: at}
	for _, i := range buckets {
		c.Buckets = append(c.Buckets, state.ResetTarget{Bucket: BucketName(i), Policy: "api_key", Algorithm: algorithm, Window: window})
	}
	return c
}

// Settings returns a command that stores a version of the settings.
func Settings(version uint64, text string) state.PutSettings {
	return state.PutSettings{Settings: state.Settings{Version: version, Text: text, AppliedAt: 1_700_000_000_000 + int64(version), Address: "127.0.0.1"}}
}

// UsageRows returns one admitted request for every step-th key in [from, to), at an hour of a day.
func UsageRows(day uint16, hour uint8, from, to, step int) []byte {
	var w state.UsageWriter
	for i := from; i < to; i += step {
		name := fmt.Appendf(state.UsageDay(day), "org_1\x00%05d%s\x00key_1", i, strings.Repeat("x", 200))
		w.Add(name, state.UsageCells{}.Append(hour, state.UsageCounts{1}))
	}
	return w.Rows
}
