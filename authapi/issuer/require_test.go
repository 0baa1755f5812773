package issuer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
)

func TestClaims_OneRoleIsOneValue(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	f, s := open(t, ""), settingsOf(i)
	for ending, isRole := range map[string]bool{
		"role": true, "roles": true, "group": true, "groups": true, "scope": false, "scp": false, "permissions": false, "role_scopes": false,
	} {
		for _, name := range []string{ending, strings.ToUpper(ending), "cognito:" + ending, "https://a.example/claims/" + ending} {
			s.Claims.Scopes = []string{name}
			f.Configure([]Settings{s.Keeping([]string{name})})
			token, want := f.valid(i.Token(m{name: "Billing Admin"})), []string{"Billing", "Admin"}
			if isRole {
				want = []string{"Billing%20Admin"}
			}
			if !slices.Equal(token.Scopes, want) {
				t.Errorf("%s: got the scopes %q, want %q", name, token.Scopes, want)
			}
			if got, want := token.Matches(name, []string{"Admin"}), name == "scope" || name == "scp"; got != want {
				t.Errorf("%s matches Admin: got %v, want %v", name, got, want)
			}
		}
	}
}

func TestKeeping_OnlyANewNameWithdrawsTokens(t *testing.T) {
	t.Parallel()
	i := issuertest.Start(t, issuertest.Okta)
	s, raw := settingsOf(i), i.Token(m{"a": 1, "b": 1, "c": 1})
	f := open(t, "", s)
	for _, step := range []struct {
		names     string
		withdrawn bool
	}{{"a b", true}, {"b a", false}, {"", false}, {"b", false}, {"c", true}} {
		before := f.valid(raw)
		s.Routes = map[string][]string{All: {"route " + step.names}}
		f.Configure([]Settings{s.Keeping(strings.Fields(step.names))})
		if got := before.Withdrawn(); got != step.withdrawn {
			t.Errorf("%q withdraws the token: got %v, want %v", step.names, got, step.withdrawn)
		}
		if !f.valid(raw).Matches("a", []string{"1"}) {
			t.Errorf("%q: got a token without the claim of earlier rules, want it kept for running requests", step.names)
		}
	}
	for n := range 100 {
		f.Configure([]Settings{s.Keeping([]string{fmt.Sprint(n)})})
	}
	token := f.valid(i.Token(m{"99": strings.Repeat("x", 5000)}))
	if got := len(token.kept); got != 2*MaxKeptClaims {
		t.Errorf("got %d kept claims, want %d", got, 2*MaxKeptClaims)
	}
	if got := token.KeptBytes(); got < 5000 {
		t.Errorf("got %d kept bytes, want at least 5000", got)
	}
}
