package authapi_test

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/account/organization"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// documentedRight is a row of the matrix.
type documentedRight struct {
	Name  string
	Roles []string
	Scope string // the scope that a key needs; "" if no key is allowed, and in the rows of scopes
}

// permissions returns the matrix of operations, and which roles give the scopes of configured routes.
func permissions() (operations, scopes []documentedRight) {
	for _, p := range organization.Permissions() {
		operations = append(operations, documentedRight{p.Name, p.Roles, p.Scope})
	}
	for _, r := range policy.RoleGrants() {
		scopes = append(scopes, documentedRight{r.Name, r.Roles, ""})
	}
	return operations, scopes
}

var roles = []string{state.RoleOwner, state.RoleAdmin, state.RoleMember, state.RoleViewer}

// docs/reference/permissions.md says what the code's tables say, row by row.
func TestPermissionsDocument_IsTheTable(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	operations, scopes := permissions()
	var want []string
	row := func(p documentedRight, key string) {
		cells := "| " + p.Name + " |"
		for _, role := range roles {
			if slices.Contains(p.Roles, role) {
				cells += " yes |"
			} else {
				cells += " no |"
			}
		}
		want = append(want, cells+key)
	}
	for _, p := range operations {
		key := " no |"
		if p.Scope != "" {
			key = " `" + p.Scope + "` |"
		}
		row(p, key)
	}
	for _, p := range scopes {
		row(p, "")
	}
	var got []string
	for line := range strings.SplitSeq(string(text), "\n") {
		if strings.HasPrefix(line, "| ") && !strings.HasPrefix(line, "| ---") && !strings.Contains(line, "| owner |") {
			got = append(got, line)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the document has\n%s\nthe code has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// place is an organization of its own for one request: with a member of each role, another member to do things to, and keys.
type place struct {
	org, extra, key string
	keys            map[string]string // secret by its scope
}

// matrixRow is what a route that takes an id is tried with.
type matrixRow struct {
	// operation is the one in the matrix that decides; "" for a route about the caller's own things.
	operation string
	path      func(p place) string
	body      func(p place) object
	good      int
	// exempt says why there is nothing to try: what stands in the braces is no id of anybody's.
	exempt string
}

func noBody(place) object { return nil }

// matrixRows has every route that takes an id, in its path, its query or its body.
var matrixRows = map[string]matrixRow{
	"GET /api/v1/organizations/{id}": {operation: "read the organization",
		path: func(p place) string { return apitest.OrganizationsPath + p.org }, body: noBody, good: 200},
	"PATCH /api/v1/organizations/{id}": {operation: "change its name and metadata",
		path: func(p place) string { return apitest.OrganizationsPath + p.org }, body: func(place) object { return object{"name": "new"} }, good: 200},
	"DELETE /api/v1/organizations/{id}": {operation: "delete it",
		path: func(p place) string { return apitest.OrganizationsPath + p.org }, body: noBody, good: 204},
	"POST /api/v1/organizations/{id}/transfer": {operation: "transfer it",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/transfer" },
		body: func(p place) object { return object{"user_id": p.extra} }, good: 200},
	"POST /api/v1/organizations/{id}/why": {operation: "ask why requests were refused (members and viewers: only their own)",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/why" },
		body: func(place) object { return object{"subject": "192.0.2.1"} }, good: 200},
	"GET /api/v1/organizations/{id}/members": {operation: "list and read members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/members" }, body: noBody, good: 200},
	"POST /api/v1/organizations/{id}/members": {operation: "add, change and remove members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/members" },
		body: func(place) object { return object{"user_id": "usr_free", "role": "viewer"} }, good: 201},
	"GET /api/v1/organizations/{id}/members/{user_id}": {operation: "list and read members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/members/" + p.extra }, body: noBody, good: 200},
	"PATCH /api/v1/organizations/{id}/members/{user_id}": {operation: "add, change and remove members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/members/" + p.extra },
		body: func(place) object { return object{"role": "member"} }, good: 200},
	"DELETE /api/v1/organizations/{id}/members/{user_id}": {operation: "add, change and remove members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/members/" + p.extra }, body: noBody, good: 204},
	"GET /api/v1/organizations/{id}/invitations": {operation: "list and read members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/invitations" }, body: noBody, good: 200},
	"DELETE /api/v1/organizations/{id}/invitations/{user_id}": {operation: "add, change and remove members",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/invitations/usr_free" }, body: noBody, good: 404}, // not invited
	// TestInvitations_AcceptRefuseExpire tries these two.
	"POST /api/v1/auth/me/invitations/{id}/accept": {body: noBody},
	"DELETE /api/v1/auth/me/invitations/{id}":      {body: noBody},
	"GET /api/v1/organizations/{id}/owners": {operation: "list, read, change and delete the owners of keys",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/owners" }, body: noBody, good: 200},
	"GET /api/v1/organizations/{id}/owners/{owner}": {operation: "list, read, change and delete the owners of keys",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/owners/acme" }, body: noBody, good: 200},
	"PATCH /api/v1/organizations/{id}/owners/{owner}": {operation: "list, read, change and delete the owners of keys",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/owners/acme" }, body: func(place) object { return object{"name": "new"} }, good: 200},
	"DELETE /api/v1/organizations/{id}/owners/{owner}": {operation: "list, read, change and delete the owners of keys",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/owners/acme" }, body: noBody, good: 204},
	"POST /api/v1/api-keys": {operation: "make, list, change, rotate and revoke API keys",
		path: func(place) string { return "/api/v1/api-keys" },
		body: func(p place) object {
			return object{"name": "k", "organization_id": p.org, "scopes": []string{"api-keys:manage"}}
		}, good: 201},
	"GET /api/v1/api-keys": {operation: "make, list, change, rotate and revoke API keys",
		path: func(p place) string { return "/api/v1/api-keys?organization_id=" + p.org }, body: noBody, good: 200},
	"GET /api/v1/api-keys/{id}": {operation: "make, list, change, rotate and revoke API keys",
		path: func(p place) string { return apitest.KeysPath + p.key }, body: noBody, good: 200},
	"PATCH /api/v1/api-keys/{id}": {operation: "make, list, change, rotate and revoke API keys",
		path: func(p place) string { return apitest.KeysPath + p.key }, body: func(place) object { return object{"name": "new"} }, good: 200},
	"POST /api/v1/api-keys/{id}/rotate": {operation: "make, list, change, rotate and revoke API keys",
		path: func(p place) string { return apitest.KeysPath + p.key + "/rotate" }, body: func(place) object { return object{} }, good: 200},
	"DELETE /api/v1/api-keys/{id}": {operation: "make, list, change, rotate and revoke API keys",
		path: func(p place) string { return apitest.KeysPath + p.key }, body: noBody, good: 204},
	"GET /api/v1/organizations/{id}/api-keys/stats": {operation: "make, list, change, rotate and revoke API keys",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/api-keys/stats" }, body: noBody, good: 200},
	"GET /api/v1/audit-logs": {operation: "read the audit log",
		path: func(p place) string { return "/api/v1/audit-logs?organization_id=" + p.org }, body: noBody, good: 200},
	"GET /api/v1/organizations/{id}/usage": {operation: "read the usage",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/usage" }, body: noBody, good: 200},
	"GET /api/v1/organizations/{id}/usage/periods": {operation: "read the usage",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/usage/periods" }, body: noBody, good: 200},
	"GET /api/v1/organizations/{id}/usage/top": {operation: "read the usage",
		path: func(p place) string { return apitest.OrganizationsPath + p.org + "/usage/top" }, body: noBody, good: 200},
	"DELETE /api/v1/auth/sessions/{id}": {
		path: func(place) string { return "/api/v1/auth/sessions/ses_extra" }, body: noBody, good: 204},
	"GET /api/v1/auth/{provider}":                  {exempt: "the name of a provider, for anybody"},
	"GET /api/v1/auth/{provider}/callback":         {exempt: "the name of a provider, for anybody"},
	"POST /api/v1/auth/identities/{provider}/link": {exempt: "the name of a provider; the identity is the caller's"},
	"DELETE /api/v1/auth/identities/{provider}":    {exempt: "the name of a provider; the identity is the caller's"},

	"GET /api/v1/balances/{id}":                      {exempt: inPrepaid},
	"PATCH /api/v1/balances/{id}":                    {exempt: inPrepaid},
	"DELETE /api/v1/balances/{id}":                   {exempt: inPrepaid},
	"GET /api/v1/balances/{id}/entries":              {exempt: inPrepaid},
	"POST /api/v1/balances/{id}/grants":              {exempt: inPrepaid},
	"DELETE /api/v1/balances/{id}/grants/{grant_id}": {exempt: inPrepaid},
	"POST /api/v1/balances/{id}/clear":               {exempt: inPrepaid},
	"POST /api/v1/balances/{id}/holds":               {exempt: inPrepaid},
	"POST /api/v1/holds/{id}/settle":                 {exempt: inPrepaid},
	"POST /api/v1/holds/{id}/renew":                  {exempt: inPrepaid},
}

const inPrepaid = "it needs a limiter, so TestMatrix in package prepaid tries its cells"

// matrixTest has the callers of all cells.
type matrixTest struct {
	*apitest.API
	people   map[string]apitest.Person // by role
	stranger apitest.Person
	foreign  string // a stranger's key with every scope
	narrow   string // one with none that any cell asks for
	n        int
}

func newMatrixTest(t *testing.T) *matrixTest {
	e := apitest.StartAccounts(t, nil)
	m := &matrixTest{API: e, people: map[string]apitest.Person{}, stranger: e.Register()}
	for _, role := range roles {
		m.people[role] = e.Register()
	}
	m.foreign = e.CreateKey(m.stranger.Token, m.stranger.Org, "*")["key"].(string)
	m.narrow = e.CreateKey(m.stranger.Token, m.stranger.Org, "limits:check")["key"].(string)
	e.Cluster.PutUser(state.User{ID: "usr_extra", Username: "extra", CreatedAt: 1})
	e.Cluster.PutUser(state.User{ID: "usr_free", Username: "free", CreatedAt: 1})
	return m
}

// place makes one more organization with everything in it.
func (m *matrixTest) place() place {
	m.n++
	p := place{org: fmt.Sprint("org_place", m.n), extra: "usr_extra", key: fmt.Sprint("key_target", m.n), keys: map[string]string{}}
	m.Cluster.PutOrganization(state.Organization{ID: p.org, Name: "place", CreatedAt: 1})
	for role, who := range m.people {
		m.Join(who, p.org, role)
	}
	m.Cluster.PutMembership(state.Membership{OrganizationID: p.org, UserID: p.extra, Role: state.RoleViewer, CreatedAt: 1})
	put := func(id string, scopes ...string) string {
		secret, record := apitest.NewKey(scopes...)
		record.ID, record.OrganizationID = id, p.org
		m.Cluster.PutKey(record)
		return secret
	}
	put(p.key, "api-keys:manage")
	_, owned := apitest.NewKey()
	owned.OrganizationID, owned.Owner = p.org, "acme"
	m.Cluster.PutKey(owned)
	for i, scope := range []string{"organizations:read", "organizations:manage", "api-keys:manage", "audit-logs:read", "*", "events:*"} {
		p.keys[scope] = put(fmt.Sprintf("key_of%d_%d", m.n, i), scope)
	}
	return p
}

// Every route that takes an id, for every role and kind of key, and for strangers.
func TestMatrix_EveryCell(t *testing.T) {
	t.Parallel()
	m := newMatrixTest(t)
	operations, _ := permissions()
	byName := map[string]documentedRight{}
	tried := map[string]bool{"leave it": true} // by TestMembers_Leave
	for _, p := range operations {
		byName[p.Name] = p
	}
	routes := map[string]bool{}
	for _, r := range apitest.RouteRows(m.Server) {
		name := r.Method + " " + r.Pattern
		routes[name] = true
		if _, ok := matrixRows[name]; !ok && strings.Contains(r.Pattern, "{") {
			t.Errorf("%s takes an id and has no row in matrixRows; say exempt where it is nobody's", name)
		}
	}
	cells := 0
	for _, name := range slices.Sorted(maps.Keys(matrixRows)) {
		row := matrixRows[name]
		if !routes[name] {
			t.Errorf("%s is no route", name)
			continue
		}
		if row.operation == "" || row.exempt != "" {
			continue // tried by a test of its own, or nothing to try
		}
		p, ok := byName[row.operation]
		if !ok {
			t.Errorf("%s: there is no operation %q", name, row.operation)
			continue
		}
		tried[row.operation] = true
		method, _, _ := strings.Cut(name, " ")
		try := func(who string, credential func(place) string, want int) {
			t.Helper()
			cells++
			at := m.place()
			if a := m.Send(method, row.path(at), credential(at), row.body(at)); a.Status != want {
				t.Errorf("%s as %s: status %d, want %d: %s", name, who, a.Status, want, a.Body)
			}
		}
		for _, role := range roles {
			want := 403
			if slices.Contains(p.Roles, role) {
				want = row.good
			}
			try(role, func(place) string { return m.people[role].Token }, want)
		}
		for _, scope := range []string{"organizations:read", "organizations:manage", "api-keys:manage", "audit-logs:read", "*", "events:*"} {
			want := 403
			if p.Scope != "" && state.ScopeAllows([]string{scope}, p.Scope) {
				want = row.good
			}
			try("key with "+scope, func(at place) string { return at.keys[scope] }, want)
		}
		try("stranger", func(place) string { return m.stranger.Token }, 404)
		// Before anything is said of scopes: a foreign id is never a 403.
		try("strangers' key", func(place) string { return m.foreign }, 404)
		try("strangers' key without the scope", func(place) string { return m.narrow }, 404)
		try("nobody", func(place) string { return "" }, 401)

		// Of an organization that was deleted nothing is left, whoever asks.
		at := m.place()
		m.Want(m.Send("DELETE", apitest.OrganizationsPath+at.org, m.people[state.RoleOwner].Token, nil), 204, "")
		m.Want(m.Send(method, row.path(at), m.people[state.RoleOwner].Token, row.body(at)), 404, "not_found")
		m.Want(m.Send(method, row.path(at), at.keys["*"], row.body(at)), 401, "invalid_credential")
		// Nor is there anything where an id cannot be one.
		for _, bad := range []string{"x", "%22", strings.Repeat("a", 65), "org_none"} {
			at.org, at.key = bad, bad
			if a := m.Send(method, row.path(at), m.people[state.RoleOwner].Token, row.body(place{org: "org_none", extra: "usr_extra"})); a.Status != 404 {
				t.Errorf("%s with %q: status %d, want 404: %s", name, bad, a.Status, a.Body)
			}
		}
	}
	for _, p := range operations {
		if !tried[p.Name] && !strings.HasPrefix(p.Scope, "balances:") { // see inPrepaid
			t.Errorf("no route tries %q", p.Name)
		}
	}
	t.Logf("%d cells", cells)
}

// A session is its user's alone, whatever roles there are.
func TestMatrix_Sessions(t *testing.T) {
	t.Parallel()
	m := newMatrixTest(t)
	owner := m.people[state.RoleOwner]
	path := "/api/v1/auth/sessions/" + m.people[state.RoleViewer].Session
	m.Want(m.Send("DELETE", path, owner.Token, nil), 404, "not_found")
	m.Want(m.Send("DELETE", path, m.foreign, nil), 403, "forbidden")
	m.Want(m.Send("DELETE", path, "", nil), 401, "authentication_required")
	m.Want(m.Send("DELETE", path, m.people[state.RoleViewer].Token, nil), 204, "")
}

// A body sets nothing but what it may: a name too many is a 400, and changes nothing.
func TestMatrix_NoMassAssignment(t *testing.T) {
	t.Parallel()
	m := newMatrixTest(t)
	owner := m.people[state.RoleOwner].Token
	more := []string{"id", "role_", "personal", "created_by", "created_at", "deleted_at", "owner_id", "hash", "is_admin", "Name", "organization"}
	try := func(method, path string, body object) {
		t.Helper()
		for _, name := range more {
			if body[name] != nil {
				continue // a field of this call
			}
			with := maps.Clone(body)
			with[name] = "x"
			before := m.Cluster.Changes()
			m.Want(m.Send(method, path, owner, with), 400, "invalid_json")
			if m.Cluster.Changes() != before {
				t.Errorf("%s %s with %q changed something", method, path, name)
			}
		}
	}
	for name, row := range matrixRows {
		if row.exempt != "" {
			continue
		}
		at := m.place()
		if method, _, _ := strings.Cut(name, " "); row.body(at) != nil {
			try(method, row.path(at), row.body(at))
		}
	}
	try("POST", "/api/v1/auth/register", object{"username": "some-body", "email": "some@example.com", "password": apitest.GoodPassword})
	try("POST", "/api/v1/auth/login", object{"username": m.stranger.Name, "password": apitest.GoodPassword})
	try("POST", "/api/v1/auth/password", object{"current_password": apitest.GoodPassword, "new_password": "another-good-one"})
	try("POST", "/api/v1/auth/refresh", object{"refresh_token": m.stranger.Refresh})
	try("POST", "/api/v1/organizations", object{"name": "n", "owner_id": m.stranger.ID})
	try("DELETE", "/api/v1/auth/me", object{"password": apitest.GoodPassword})
	try("POST", "/api/v1/auth/exchange", object{"code": "x"})
}
