package operator_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

// importText is API.Import for lines that need not be JSON.
func importText(e *apitest.API, lines ...string) operator.ImportReport {
	e.T.Helper()
	var reports [2]operator.ImportReport
	for i, dryRun := range []bool{true, false} {
		var err error
		if reports[i], err = e.Server.Operator.Importer(operator.Operator{}).Import(e.T.Context(), strings.NewReader(strings.Join(lines, "\n")), 1, dryRun); err != nil {
			e.T.Fatal(err)
		}
	}
	if dry, real := apitest.Encode(reports[0]), apitest.Encode(reports[1]); dry != real {
		e.T.Errorf("a dry run says %s\nand the import %s", dry, real)
	}
	return reports[1]
}

// keyOwner returns the address of the user who has the key with this secret, or "" if there is no such key.
func keyOwner(e *apitest.API, secret string) string {
	e.T.Helper()
	key, err := e.Cluster.KeyByHash(sha256.Sum256([]byte(secret)))
	if err != nil {
		e.T.Fatal(err)
	}
	if key == nil {
		return ""
	}
	user, err := e.Cluster.User(key.CreatedBy)
	if err != nil || user == nil {
		e.T.Fatalf("the key's user is %v, %v", user, err)
	}
	return user.Email
}

// customerLines are ways to write a user's line. %[1]s is the username.
var customerLines = map[string]string{
	"valid":           `{"type":"user","username":"%[1]s","email":"%[1]s@customer.example"}`,
	"unknown hash":    `{"type":"user","username":"%[1]s","email":"%[1]s@customer.example","password_hash":"$P$Babcdefgh"}`,
	"no address":      `{"type":"user","username":"%[1]s"}`,
	"taken address":   `{"type":"user","username":"%[1]s","email":"taken@example.com"}`,
	"unknown field":   `{"type":"user","age":{"years":[3]},"Username":" %[1]s","email":"%[1]s@customer.example"}`,
	"wrong type":      `{"type":"User","email":null,"username":"%[1]s"}`,
	"cut off":         `{"type":"user","username":"%[1]s","email":"%[1]s@cus`,
	"in an array":     `[{"type":"user","username":"%[1]s","email":"%[1]s@customer.example"},`,
	"long":            `{"type":"user","username":"%[1]s","metadata":{"a":"` + strings.Repeat("a", 40<<10) + `"}}`,
	"beyond a buffer": `{"type":"user","username":"%[1]s","metadata":{"a":"` + strings.Repeat("a", 300<<10) + `"}}`,
}

// TestImport_NeverGivesAKeyToANamesake has a customer's line (c), the key (k) and a namesake, who is imported (n) or created (N).
// A space begins the next file.
func TestImport_NeverGivesAKeyToANamesake(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	e.Import(userLine("taken", "taken@example.com"))
	count := 0
	for kind, customer := range customerLines {
		for _, order := range []string{"N c k", "N ck", "N kc", "n c k", "nck", "knc", "nc k", "cnk", "cn k", "c N k", "c n k", "N c c k", "n c n k"} {
			if order == "c n k" && claimHasNoAddress(kind) {
				continue // the second file counts as the correction of the first
			}
			count++
			name := fmt.Sprint("alex", count)
			namesake := name + "@example.com"
			text := map[rune]string{
				'c': fmt.Sprintf(customer, name), 'n': apitest.Encode(userLine(name, namesake)), 'k': apitest.Encode(keyLine(name, "owner", name)),
			}
			var last operator.ImportReport
			for file := range strings.FieldsSeq(order) {
				if file == "N" {
					if _, err := e.Cluster.Propose(t.Context(), sha16(name), createUser(name, namesake)); err != nil {
						t.Fatal(err)
					}
					continue
				}
				lines := []string{apitest.Encode(userLine("taken", "taken@example.com"))} // a wrong first line would end the file
				for _, step := range file {
					lines = append(lines, text[step])
				}
				last = importText(e, lines...)
			}
			// If the customer got the name, only a refused namesake of an import leaves a doubt.
			want := ""
			if kind == "valid" && order == "c N k" {
				want = name + "@customer.example"
			}
			if got := keyOwner(e, name); got != want || want == "" && !strings.Contains(apitest.Encode(last.Errors), "address or id") {
				t.Errorf("%s, %q: the key belongs to %q, want %q; errors: %v", kind, order, got, want, last.Errors)
			}
		}
	}
}

func claimHasNoAddress(kind string) bool {
	return !strings.Contains(customerLines[kind], `.example"`) && kind != "taken address"
}

func sha16(text string) [16]byte {
	sum := sha256.Sum256([]byte(text))
	return [16]byte(sum[:16])
}

// createUser returns a command that adds an account without the import's own code.
func createUser(name, email string) state.Command {
	return state.ImportAccounts{Rows: []state.ImportRow{{
		User:         &state.User{ID: "usr_" + name, Username: name, Email: email, PersonalOrg: "org_" + name},
		Organization: &state.Organization{ID: "org_" + name, Name: name, Personal: true},
	}}}
}

func TestImport_ACorrectedLineContestsNothing(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for kind, wrong := range customerLines {
		if kind == "taken address" {
			continue
		}
		name := strings.ReplaceAll(kind, " ", "-")
		importText(e, "", fmt.Sprintf(wrong, name))
		importText(e, fmt.Sprintf(customerLines["valid"], name))
		importText(e, fmt.Sprintf(customerLines["unknown hash"], name)) // it is about the account that has the name
		report := e.Import(keyLine(name, "owner", name))
		claims, err := e.Cluster.NameClaims(name)
		if keyOwner(e, name) != name+"@customer.example" || len(claims.Addresses) > 0 || err != nil {
			t.Errorf("%s: %+v, and the claims are %v, %v", kind, report, claims, err)
		}
	}
}

func TestImport_ContestedNameByAddressOrID(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	const id = "usr_01hqzzzzzzzzzzzzzzzzzzzzzz"
	// So many keys fill a command before the user's line is read.
	var lines []any
	for i := range 600 {
		lines = append(lines, keyLine(fmt.Sprint(i), "owner", p.Name))
	}
	lines = append(lines, keyLine("early", "owner", id), userLine(p.Name, "c@customer.example", "id", id))
	if report := e.Import(lines...); report.Keys != 1 || report.Failed != 600 {
		t.Errorf("%d keys were added and %d refused, want 1 and 600", report.Keys, report.Failed)
	}
	e.Import(keyLine("address", "owner", "c@customer.example"), keyLine("id", "owner", id), keyLine("holder", "owner", p.ID))
	for secret, want := range map[string]string{"early": "c@customer.example", "address": "c@customer.example", "id": "c@customer.example", "holder": p.Email} {
		if got := keyOwner(e, secret); got != want {
			t.Errorf("the key %q belongs to %q, want %q", secret, got, want)
		}
	}
}
