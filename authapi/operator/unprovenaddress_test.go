package operator_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// bcryptHash returns a valid hash that differs for each letter.
func bcryptHash(letter string) string { return "$2b$04$" + strings.Repeat(letter, 53) }

// accountOfKind makes an account whose owner has a password. Only "registered" may be a stranger's.
func accountOfKind(e *apitest.API, kind, name string) operator.User {
	e.T.Helper()
	var err error
	operators, email := e.Server.Operator, name+"@example.com"
	switch kind {
	case "registered", "verified":
		e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"email": email, "password": apitest.GoodPassword}), 201, "")
		if kind == "verified" {
			_, err = operators.SetVerifiedEmail(e.T.Context(), apitest.Operator, name, email)
		}
	case "created":
		var made operator.CreatedUser
		made, err = operators.CreateUser(e.T.Context(), apitest.Operator, name, email, false)
		e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": made.Password, "new_password": apitest.GoodPassword}), 200, "")
	case "imported":
		e.Import(userLine(name, email, "password_hash", bcryptHash("x")))
	}
	if err != nil {
		e.T.Fatal(err)
	}
	user, err := operators.FindUser(name)
	if err != nil {
		e.T.Fatal(err)
	}
	return user
}

// With open sign-up and no mail, a stranger can register a customer's address before the import.
func TestImport_GivesNoKeyToAnUnprovenAddress(t *testing.T) {
	t.Parallel()
	importForKinds(t, state.Level16, "registered", "verified", "created", "imported")
	importForKinds(t, state.Level15, "registered", "verified", "imported")
}

// importForKinds imports a user's line and keys for accounts of these kinds, in all combinations.
func importForKinds(t *testing.T, level uint64, kinds ...string) {
	t.Helper()
	e := apitest.StartAccounts(t, nil)
	e.Cluster.SetLevel(level)
	random := rand.New(rand.NewPCG(1, 2))
	count := 0
	for _, kind := range kinds {
		for _, line := range []string{"none", "same name", "other password", "other name", "no name", "invalid", "invalid without name", "with id"} {
			count++
			user := accountOfKind(e, kind, fmt.Sprint("alex", count))
			owners := []string{user.ID, user.Username, user.Email}
			var lines []any
			for _, owner := range owners {
				lines = append(lines, keyLine(owner, "owner", owner))
			}
			random.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
			person := map[string]object{
				"same name":            userLine(user.Username, user.Email),
				"other password":       userLine(user.Username, user.Email, "password_hash", bcryptHash("y")),
				"other name":           userLine("the-"+user.Username, user.Email),
				"no name":              {"type": "user", "email": user.Email},
				"invalid":              userLine(user.Username, user.Email, "password_hash", "unknown"),
				"invalid without name": {"type": "user", "email": user.Email, "password_hash": "unknown"},
				"with id":              userLine(user.Username, user.Email, "id", user.ID),
			}[line]
			switch {
			case person == nil:
			case random.IntN(2) == 0:
				e.Import(userLine("first", "first@example.com"), person)
			default:
				lines = slices.Insert(lines, 1+random.IntN(len(lines)), any(person))
			}
			report := e.Import(lines...)

			for i, want := range []bool{true, kind != "registered", kind != "registered"} {
				if got := keyOwner(e, owners[i]) == user.Email; got != want || !want && !strings.Contains(apitest.Encode(report.Errors), "give its id") {
					t.Errorf("level %d, %s, with the line %q: the key for %s is added: %t, want %t; errors: %v", level, kind, line, owners[i], got, want, report.Errors)
				}
			}
		}
	}
}

// An account from below level 16 has no origin. Its password shows that it was imported, until the user changes it.
func TestImport_KnowsTheAccountsOfAnEarlierLevel(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	e.Cluster.SetLevel(state.Level15)
	argon2id, err := e.Cluster.User(e.Register().ID)
	if err != nil {
		t.Fatal(err)
	}
	wantOutcome(t, e.Import(userLine("bob", "bob@example.com", "password_hash", argon2id.PasswordHash), keyLine("bob", "owner", "bob@example.com")),
		"1 users, 1 keys, 0 exist, 0 updated, 0 failed")
	if stored, err := e.Cluster.UserByName("bob"); err != nil || stored.Origin != "" {
		t.Fatalf("the user is %+v (%v), want no field of level 16", stored, err)
	}

	hash, err := bcrypt.GenerateFromPassword([]byte(apitest.GoodPassword), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	asIn15 := createUser("ada", "ada@example.com").(state.ImportAccounts)
	asIn15.Rows[0].User.PasswordHash = string(hash)
	if _, err := e.Cluster.Propose(t.Context(), sha16("ada"), asIn15); err != nil {
		t.Fatal(err)
	}
	e.Cluster.SetLevel(state.Level16)
	const added = "0 users, 1 keys, 0 exist, 0 updated, 0 failed"
	first := keyLine("first", "owner", "ada")
	wantOutcome(t, e.Import(first), added)
	e.Login(apitest.Person{Name: "ada"})
	wantOutcome(t, e.Import(keyLine("after a sign-in", "owner", "ada@example.com")), added)

	reset, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, "ada", account.Cleanup{})
	if err != nil {
		t.Fatal(err)
	}
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": "ada", "password": reset.Password, "new_password": "another-good-one"}), 200, "")
	first["enabled"] = false
	wantOutcome(t, e.Import(first, keyLine("after a new password", "owner", "ada")), "0 users, 0 keys, 0 exist, 1 updated, 1 failed")
}

func TestOperators_TrustAnAddressOnlyIfItIsProven(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	operators := e.Server.Operator
	// A stranger may have registered an imported address in the other system.
	for kind, want := range map[string]bool{"registered": false, "imported": false, "verified": true, "created": true} {
		user := accountOfKind(e, kind, kind)
		_, adding := operators.AddMember(t.Context(), apitest.Operator, operator.DefaultOrgID, user.Email, state.RoleAdmin, "")
		_, verifying := operators.SetVerifiedEmail(t.Context(), apitest.Operator, user.Email, user.Email)
		for call, err := range map[string]error{"adding": adding, "verifying": verifying} {
			if (err == nil) != want || !want && !strings.Contains(err.Error(), user.ID) {
				t.Errorf("%s a %s account by its address gives %v; want success: %t", call, kind, err, want)
			}
		}
	}
}
