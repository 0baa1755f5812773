package edge_test

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// The limits of a world, per minute.
const basicLimit, proLimit = 100_000, 200_000

var asOperator = state.Actor{Operator: true}

// world is a server whose state changes only by commands. The Put methods of authtest.Cluster would empty the cache.
type world struct {
	*apitest.API
	config authapi.Config
	store  *credential.Store
	set    *policy.Settings // like the server's first
	ids    int
}

func newWorld(t *testing.T, change func(*authapi.Config)) *world {
	t.Helper()
	w := &world{}
	w.API = apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.APIKey, c.Limit.User = apitest.Rule(basicLimit), apitest.Rule(basicLimit)
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(proLimit)}
		if change != nil {
			change(c)
		}
		w.config = *c
	})
	w.store = w.Server.Credentials
	if err := policy.FillLimits(&w.config.Limit); err != nil {
		t.Fatal(err)
	}
	w.set = must(policy.Compile(w.config.Limit, nil, nil, nil))
	return w
}

func (w *world) now() int64 { return w.Clock.Now().UnixMilli() }

func (w *world) newID(kind string) string {
	w.ids++
	return fmt.Sprintf("%s_%026d", kind, w.ids)
}

// try applies a command, and returns the code of its refusal. Any goroutine may call it.
func (w *world) try(c state.Command) string {
	var id [16]byte
	rand.Read(id[:])
	result, err := w.Cluster.Propose(w.T.Context(), id, c)
	if err != nil {
		w.T.Errorf("%T: %v", c, err)
	}
	return result.Refused
}

func (w *world) apply(c state.Command) {
	w.T.Helper()
	if code := w.try(c); code != "" {
		w.T.Errorf("%T is refused: %s", c, code)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func hashOf(secret string) []byte { return new(sha256.Sum256([]byte(secret)))[:] }

func asOwner(user string) state.Actor {
	return state.Actor{UserID: user, Roles: []string{state.RoleOwner}}
}

// registration returns the command that makes a new user with the password hash "hash".
func (w *world) registration() state.RegisterUser {
	id, org := w.newID("usr"), w.newID("org")
	return state.RegisterUser{
		User:         state.User{ID: id, Username: id, Email: id + "@example.com", PasswordHash: "hash", PersonalOrg: org},
		Organization: state.Organization{ID: org, Personal: true, CreatedBy: id},
	}
}

func (w *world) user() state.User {
	c := w.registration()
	w.apply(c)
	return c.User
}

func (w *world) team(owner string, members ...string) string {
	id := w.newID("org")
	w.apply(state.CreateOrg{Organization: state.Organization{ID: id, Name: "team"}, OwnerID: owner})
	for _, member := range members {
		w.apply(joining(id, member))
	}
	return id
}

func joining(org, user string) state.AddMember {
	return state.AddMember{Membership: state.Membership{OrganizationID: org, UserID: user, Role: state.RoleMember}, Actor: asOperator}
}

// signingIn returns the command that makes a new session.
func (w *world) signingIn(user string) state.CreateSession {
	id := w.newID("ses")
	return state.CreateSession{Session: state.Session{ID: id, UserID: user, CreatedAt: w.now(), ExpiresAt: w.now() + 3_600_000, RefreshHash: hashOf(id)}}
}

func (w *world) token(s state.Session, org string) string {
	token, _, err := w.store.Tokens().IssueFor(credential.Holder{UserID: s.UserID, SessionID: s.ID, OrganizationID: org, Deadline: credential.Never}, w.Clock.Now())
	return must(token, err)
}

// held is a key or a session with its secret or token.
type held struct{ id, secret string }

func (w *world) session(user, org string) held {
	c := w.signingIn(user)
	w.apply(c)
	return held{c.Session.ID, w.token(c.Session, org)}
}

// keyCreation returns the command by which a user or a key makes a new key with all scopes, and the key's secret.
func (w *world) keyCreation(org, maker string) (state.CreateKey, string) {
	secret, k := apitest.NewKey("*")
	k.ID, k.OrganizationID, k.CreatedBy = w.newID("key"), org, maker
	if parent := must(w.Cluster.Key(maker)); parent != nil {
		k.Owner, k.Metadata, k.Networks, k.Scopes = parent.Owner, parent.Metadata, parent.Networks, parent.Scopes
		k.RateLimit, k.RateWindow = parent.RateLimit, parent.RateWindow
		return state.CreateKey{Key: k, Actor: state.Actor{KeyID: maker, Scopes: []string{"api-keys:manage"}}}, secret
	}
	return state.CreateKey{Key: k, Actor: asOperator}, secret
}

func (w *world) key(org, maker string) held {
	c, secret := w.keyCreation(org, maker)
	w.apply(c)
	return held{c.Key.ID, secret}
}

// keyToken returns a token that is made from a key, or "" if the key is not valid. It leaves the cache alone.
func (w *world) keyToken(secret string) string {
	key, err := w.store.LookupKey(w.set, [sha256.Size]byte(hashOf(secret)), w.now())
	if err != nil {
		return ""
	}
	token, _, err := w.store.IssueForKey(key, "events:read events:write", "events:read events:write", w.Clock.Now())
	if err != nil { // the key ends within this second
		return ""
	}
	return token
}

// newSigningKey returns the command after which the present signing key verifies until the given time.
func (w *world) newSigningKey(verifiesTo int64) state.PutSigningKey {
	keys := must(w.Cluster.SigningKeys())
	next := must(credential.GenerateSigningKey(w.config.Sealer, credential.AlgHS256, w.Clock.Now(), w.Clock.Now()))
	return state.PutSigningKey{Key: next, PreviousID: keys[len(keys)-1].ID, PreviousVerifiesTo: verifiesTo}
}

// setLimit changes the settings, so that keys and users without a plan have this limit.
func (w *world) setLimit(limit int64) {
	live := w.config.Live()
	live.Limit.APIKey, live.Limit.User = apitest.Rule(limit), apitest.Rule(limit)
	if err := w.Server.SetLive(live); err != nil {
		w.T.Error(err)
	}
}

// lookUps sends a request with each credential, requires success, and returns how many were not in the cache.
func (w *world) lookUps(secrets ...string) int {
	w.T.Helper()
	before := w.Server.Edge.CredentialCache().Misses
	for _, secret := range secrets {
		w.Want(w.VerifyBearer(secret), 200, "")
	}
	return int(w.Server.Edge.CredentialCache().Misses - before)
}
