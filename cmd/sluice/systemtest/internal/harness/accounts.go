package harness

import (
	"net/http"
	"testing"
)

// Account is a registered user.
type Account struct {
	Username, Password, Address string
	UserID, Organization        string
	Token, Refresh              string
}

func (a Account) Email() string { return a.Username + "@example.com" }

// Register makes a user at base, from an address of its own.
func Register(t *testing.T, base string) Account {
	t.Helper()
	a := Account{Username: Unique("user"), Password: Unique("a fine long password "), Address: NewAddress()}
	res := Must(t, base, Request{
		Method: "POST", Path: "/api/v1/auth/register", Address: a.Address,
		Body: map[string]any{"username": a.Username, "email": a.Email(), "password": a.Password},
	}, http.StatusCreated)
	a.UserID, a.Organization = res.Field(t, "user", "id"), res.Field(t, "organization", "id")
	a.Token, a.Refresh = res.Field(t, "token"), res.Field(t, "refresh_token")
	return a
}

// APIKey is a key of an account's personal organization.
type APIKey struct{ ID, Secret string }

// NewKey makes a key at base; limit 0 leaves it the policy's own.
func (a Account) NewKey(t *testing.T, base string, limit int, scopes ...string) APIKey {
	t.Helper()
	body := map[string]any{"name": Unique("key"), "organization_id": a.Organization, "scopes": scopes}
	if limit > 0 {
		body["rate_limit"] = map[string]any{"limit": limit, "window_seconds": 60}
		body["environment"] = "test" // `sluice dev` exempts these from the ceiling
	}
	res := Must(t, base, Request{Method: "POST", Path: "/api/v1/api-keys", Token: a.Token, Address: a.Address, Body: body}, http.StatusCreated)
	return APIKey{ID: res.Field(t, "id"), Secret: res.Field(t, "key")}
}

// RegisterSeller registers a user at a node, and makes its organization a seller. So it passes rules without scopes, and its keys
// have their own owners.
func (c *Cluster) RegisterSeller(t *testing.T, node int) Account {
	t.Helper()
	a := Register(t, c.URLs[node-1])
	c.Operate(t, node, "org", "set-seller", a.Organization)
	return a
}

// Enrolled is a user with a second factor. oathtool plays the authenticator app.
type Enrolled struct {
	Account
	Seed          string
	RecoveryCodes []string `json:"recovery_codes"`
}

func (a Account) SignInWith(password, code string) Request {
	body := map[string]any{"username": a.Username, "password": password, "code": code}
	return Request{Method: "POST", Path: "/api/v1/auth/login", Address: a.Address, Body: body}
}

// Team is an organization of an owner with one more member.
type Team struct {
	Owner, Member Account
	ID            string
}

// NewTeam registers the owner of an organization, and a member with this role.
func NewTeam(t *testing.T, origin, role string) Team {
	t.Helper()
	tm := Team{Owner: Register(t, origin), Member: Register(t, origin)}
	tm.ID = tm.Owner.Act(t, origin, "POST", "/api/v1/organizations", map[string]any{"name": "Team"}, http.StatusCreated).Field(t, "id")
	tm.Owner.Act(t, origin, "POST", tm.Path("/members"), map[string]any{"username": tm.Member.Username, "role": role}, http.StatusCreated)
	tm.Member.Act(t, origin, "POST", "/api/v1/auth/me/invitations/"+tm.ID+"/accept", nil, http.StatusOK)
	return tm
}

func (tm Team) Path(rest string) string { return "/api/v1/organizations/" + tm.ID + rest }

func (a Account) Act(t *testing.T, base, method, path string, body any, status int) Response {
	t.Helper()
	return Must(t, base, Request{Method: method, Path: path, Token: a.Token, Address: a.Address, Body: body}, status)
}
