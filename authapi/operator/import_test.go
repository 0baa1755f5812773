package operator_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// TestImport_PeopleOfOtherSystems: whoever signs in by address elsewhere does so here, whatever the name is.
func TestImport_PeopleOfOtherSystems(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	hash, err := bcrypt.GenerateFromPassword([]byte("an old fine password"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	var lines []any
	want := map[string]string{}
	for _, c := range [][3]string{
		{"ada@example.com", "ada@example.com", "ada"},
		{"", "Grace.Hopper@example.com", "grace.hopper"},
		{"a-name-of-more-than-thirty-two-characters", "long@example.com", "long"},
		{"J\u00fcrgen M\u00fcller", "jm@example.com", "jm"},
		{"S\u00f8ren", "sk@example.com", "sk-"},
		{"\u7530\u4e2d", "tanaka@example.com", "tanaka"},
		{"umlaut", "j\u00fcrgen@example.com", "umlaut"},
		{"", "s\u00f8ren@example.com", "soren"},
		{"Fine.Name", "fine@example.com", "fine.name"},
	} {
		lines = append(lines, object{"type": "user", "username": c[0], "email": c[1], "password_hash": string(hash)})
		want[strings.ToLower(c[1])] = c[2]
	}
	// A name that is an address needs no other one.
	lines = append(lines, object{"type": "user", "username": "linus@example.com", "password_hash": string(hash)})
	want["linus@example.com"] = "linus"
	key := func(owner string, secret byte) any {
		sum := sha256.Sum256([]byte{secret})
		return object{"type": "api_key", "name": "k", "owner": owner, "sha256": hex.EncodeToString(sum[:]), "scopes": []string{"*"}}
	}
	lines = append(lines, key("ADA@example.com", 1), key("nobody@example.com", 2))
	report := e.Import(lines...)
	if report.Users != len(want) || report.Keys != 1 || report.Failed != 1 || len(report.Names) != len(want)-2 {
		t.Errorf("%+v", report)
	}
	for email, name := range want {
		u, err := e.Cluster.UserByEmail(email)
		if err != nil || u == nil || !strings.HasPrefix(u.Username, name) {
			t.Errorf("%s is %+v, %v; want the name %s", email, u, err, name)
		}
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"email": email, "password": "an old fine password"}), 200, "")
	}
	if again := e.Import(lines...); again.Users+again.Keys != 0 || again.Exist != len(want)+1 || len(again.Names) != 0 {
		t.Errorf("again: %+v", again)
	}
}

// TestImport_SharedNames: two people of one name are two accounts, and no key gets to the wrong one.
func TestImport_SharedNames(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	old := e.Register()
	user := func(name, email string) any { return object{"type": "user", "username": name, "email": email} }
	key := func(owner string, secret byte) any {
		sum := sha256.Sum256([]byte{secret})
		return object{"type": "api_key", "name": "k", "owner": owner, "sha256": hex.EncodeToString(sum[:]), "scopes": []string{"*"}}
	}
	lines := []any{
		user("ada", "ada@one.example"), user("Ada", "ada@two.example"), user("ada@three.example", "ada@three.example"), user(old.Name, "other@example.com"),
		user("li", "li@example.com"), user("somebody", old.Email), key("ada", 1), key("ada@two.example", 2),
	}
	report := e.Import(lines...)
	if report.Users != 5 || report.Keys != 1 || report.Failed != 2 || len(report.Names) != 4 {
		t.Errorf("%+v", report)
	}
	names := map[string]bool{}
	for _, email := range []string{"ada@one.example", "ada@two.example", "ada@three.example", "other@example.com", "li@example.com"} {
		u, err := e.Cluster.UserByEmail(email)
		if err != nil || u == nil {
			t.Fatalf("%s: %v, %v", email, u, err)
		}
		names[u.Username] = true
	}
	if len(names) != 5 || !names["ada"] {
		t.Errorf("names %v", slices.Sorted(maps.Keys(names)))
	}
	if again := e.Import(lines...); again.Users+again.Keys != 0 || again.Exist != 6 || again.Failed != 2 {
		t.Errorf("again: %+v", again)
	}
}

// clusterExport is what a cluster has.
type clusterExport struct {
	c       *authtest.Cluster
	revoked []string // keys that no list has
}

func (x clusterExport) Users(fn func(*state.User) error) error {
	users, err := x.c.Users("", 1000)
	for i := range users {
		if err == nil {
			err = fn(&users[i])
		}
	}
	return err
}

func (x clusterExport) each(fn func(u *state.User, m *state.Membership) error) error {
	return x.Users(func(u *state.User) error {
		memberships, err := x.c.MembershipsOf(u.ID)
		for i := range memberships {
			if err == nil {
				err = fn(u, &memberships[i])
			}
		}
		return err
	})
}

func (x clusterExport) Organizations(fn func(*state.Organization) error) error {
	return x.each(func(_ *state.User, m *state.Membership) error {
		org, err := x.c.Organization(m.OrganizationID)
		if err != nil || m.Role != state.RoleOwner {
			return err
		}
		return fn(org)
	})
}

func (clusterExport) Owners(func(*state.Owner) error) error { return nil }

func (x clusterExport) Members(fn func(*state.Membership) error) error {
	return x.each(func(_ *state.User, m *state.Membership) error { return fn(m) })
}

func (x clusterExport) Keys(fn func(*state.APIKey) error) error {
	for _, id := range x.revoked {
		key, err := x.c.Key(id)
		if err == nil {
			err = fn(key)
		}
		if err != nil {
			return err
		}
	}
	return x.Organizations(func(o *state.Organization) error {
		keys, err := x.c.Keys(o.ID, "", 1000)
		for i := range keys {
			if err == nil {
				err = fn(&keys[i])
			}
		}
		return err
	})
}

// TestImport_WholeExport: an export goes into an empty cluster, and with the hashes of the keys added these work there.
func TestImport_WholeExport(t *testing.T) {
	t.Parallel()
	from := apitest.StartAccounts(t, nil)
	ada, bob := from.Register(), from.Register()
	team := from.Team(ada)
	from.Join(bob, team, state.RoleMember)
	good := from.CreateKey(ada.Token, ada.Org, "*")
	revoked := from.CreateKey(bob.Token, bob.Org, "*")
	from.Want(from.Send("DELETE", "/api/v1/api-keys/"+revoked["id"].(string), bob.Token, nil), 204, "")
	var export bytes.Buffer
	if err := operator.WriteExport(&export, clusterExport{from.Cluster, []string{revoked["id"].(string)}}); err != nil {
		t.Fatal(err)
	}
	var plain, hashed []any
	for line := range bytes.Lines(export.Bytes()) {
		var l object
		if err := json.Unmarshal(line, &l); err != nil {
			t.Fatal(err)
		}
		plain = append(plain, json.RawMessage(line))
		if l["type"] == "api_key" {
			secret := map[any]object{good["id"]: good, revoked["id"]: revoked}[l["id"]]["key"].(string)
			l["sha256"] = fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))
		}
		hashed = append(hashed, l)
	}
	to := apitest.StartAccounts(t, nil)
	if r := to.Import(plain...); r.Users != 2 || r.Keys != 0 || r.Failed != 0 || r.LeftOut != 7 || r.Unhashed != 2 {
		t.Errorf("an export: %+v", r)
	}
	if r := to.Import(hashed...); r.Exist != 2 || r.Keys != 1 || r.Failed != 0 || r.LeftOut != 8 || r.Unhashed != 0 {
		t.Errorf("with hashes: %+v", r)
	}
	me := to.Do("GET", "/api/v1/auth/me", "", "X-API-Key", good["key"].(string))
	to.Want(me, 200, "")
	if got := me.Object(t)["auth"].(object)["organization_id"]; got != ada.Org {
		t.Errorf("the key is of %v, want %s", got, ada.Org)
	}
	to.Want(to.Do("GET", "/api/v1/auth/me", "", "X-API-Key", revoked["key"].(string)), 401, "")
}

// TestImport_CutOff: the report of an import whose caller has gone tells of every user that was added.
func TestImport_CutOff(t *testing.T) {
	t.Parallel()
	for name, outcome := range map[string]error{"answered": nil, "answer lost": state.ErrUnknown} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := apitest.StartAccounts(t, nil)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var once sync.Once
			e.Cluster.SetOnPropose(func(cmd state.Command) (applied bool, err error) {
				if _, ok := cmd.(state.ImportAccounts); ok {
					once.Do(func() { cancel(); err = outcome })
				}
				return true, err
			})
			const lines = 2000
			var text strings.Builder
			for i := range lines {
				fmt.Fprintf(&text, `{"type":"user","username":"user%d","email":"user%d@example.com"}`+"\n", i, i)
			}
			report, err := e.Server.Operator.Importer(operator.Operator{}).Import(ctx, strings.NewReader(text.String()), 1, false)
			users, listErr := e.Cluster.Users("", 2*lines)
			if err == nil || listErr != nil || report.Users != len(users) || report.Users == 0 {
				t.Errorf("the report says %d and there are %d, %v, %v", report.Users, len(users), err, listErr)
			}
		})
	}
}

func (x clusterExport) Metadata(id string) (state.Metadata, error) {
	org, err := x.c.Organization(id)
	if org == nil {
		return "", err
	}
	return org.Metadata, nil
}

func TestKeyFields_ExportAndImport(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	fields := object{"owner": "cus_1", "metadata": object{"plan": "pro"}, "allowed_networks": []string{"192.0.2.0/24"}, "enabled": false}
	e.KeyWith(p.Token, p.Org, fields)
	e.Want(e.Send("PATCH", apitest.OrganizationsPath+p.Org, p.Token, object{"metadata": object{"crm": "7"}}), 200, "")
	var out bytes.Buffer
	if err := operator.WriteExport(&out, clusterExport{c: e.Cluster}); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	other := apitest.StartAccounts(t, nil)
	if _, err := other.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), &out, 1, false); err != nil {
		t.Fatal(err)
	}
	if org, err := other.Cluster.Organization(p.Org); org == nil || apitest.Encode(org.Metadata) != `{"crm":"7"}` {
		t.Errorf("the imported organization: %+v, %v", org, err)
	}
	var line object
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &line); err != nil {
		t.Fatal(err)
	}
	const short = "old-0123456789abcdef"
	line["id"], line["prefix"], line["sha256"] = nil, "old-01", fmt.Sprintf("%x", sha256.Sum256([]byte(short)))
	if report := e.Import(line); report.Keys != 1 {
		t.Fatalf("import: %+v", report)
	}
	apitest.WantFields(t, e.Send("GET", apitest.KeyListPath+"?owner=cus_1&prefix=old-", p.Token, nil).Object(t)["data"].([]any)[0], fields)
	e.Want(e.Send("GET", apitest.KeyListPath+"?prefix="+short, p.Token, nil), 422, "invalid_input")
}
