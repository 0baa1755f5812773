package cli_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
)

func TestKeyList_LimitZeroListsAll(t *testing.T) {
	t.Parallel()
	const keys = adminclient.MaxListed + 1
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		listed, _ := strconv.Atoi(r.FormValue("cursor"))
		limit, _ := strconv.Atoi(r.FormValue("limit"))
		page, next := min(limit, keys-listed), "null"
		if listed+page < keys {
			next = fmt.Sprintf(`"%d"`, listed+page)
		}
		fmt.Fprintf(w, `{"data":[%s],"next_cursor":%s}`, strings.TrimSuffix(strings.Repeat("{},", page), ","), next)
	})
	stdout, stderr, code := clitest.Run(t, nil, "key", "list", "--limit", "0", "--timeout", "1h", "--output", "json", "--admin", address)
	if got := strings.Count(stdout, "\n"); code != cli.ExitDone || got != keys || stderr != "" {
		t.Errorf("got the code %d, %d keys and %q, want success, %d keys and no message", code, got, stderr, keys)
	}
}

func TestKeyCommands_CallTheAdminAPI(t *testing.T) {
	t.Parallel()
	const key = `{"id":"key_1","prefix":"sk_live_ab","name":"ci","organization_id":"org_1","scopes":["events:read"],"created_by":"usr_1","created_at":"then",` +
		`"enabled":true,"state":"enabled","effective_limits":[{"limit":5,"window_seconds":60,"source":"default"}]}`
	const hashed = "49ae2cdbc42204d2fc202281424e72bdba301596bf692da600b49026eb24e406" // SHA-256 of sk_live_secret
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"key", "list", "--organization", "org_1"}, Call: "GET /v1/keys?limit=100&organization_id=org_1 ",
			Answer: `{"data":[` + key + `]}`, Stdout: "key_1  sk_live_ab  org_1         -      enabled  limit 5 in 60s by default  -          ci\n"},
		{Args: []string{"key", "show", "key_1"}, Call: "GET /v1/keys/key_1 ",
			Answer: key, Stdout: "scopes        events:read"},
		{Args: []string{"key", "show", "sk_live_secret"}, Call: "GET /v1/keys/" + hashed + " ",
			Answer: key, Stdout: "key_1"},
		{Args: []string{"key", "show", hashed}, Call: "GET /v1/keys/" + hashed + " ",
			Answer: key, Stdout: "key_1"},
		{Args: []string{"key", "show", "-"}, Code: cli.ExitUsage, Stderr: "no standard input"},
		{Args: []string{"key", "revoke", "key_1", "--note", "leaked"}, Call: `POST /v1/keys/key_1/revoke {"note":"leaked"}`,
			Answer: key, Stdout: "key_1 of org_1: revoked\n"},
		{Args: []string{"key", "revoke", "--organization", "org_1"}, Call: `POST /v1/organizations/org_1/revoke-keys {}`,
			Answer: `{"organization_id":"org_1","revoked":3}`, Stdout: "org_1: 3 keys revoked\n"},
		{Args: []string{"key", "revoke"}, Code: cli.ExitUsage, Stderr: "give a key, or --organization"},
		{Args: []string{"key", "revoke", hashed}, Call: "POST /v1/keys/" + hashed + "/revoke {}",
			Answer: `{"id":"key_1","undoable":true}`, Stderr: "`sluice key reinstate key_1`"},
		{Args: []string{"key", "revoke", "--organization", "org_1", "--output", "json"}, Call: `POST /v1/organizations/org_1/revoke-keys {}`,
			Answer: `{"organization_id":"org_1","revoked":3}`, Stdout: `"revoked": 3`, Stderr: "this cannot be undone"},
		{Args: []string{"key", "reinstate", "key_1", "--note", "n"}, Call: `POST /v1/keys/key_1/reinstate {"note":"n"}`,
			Answer: key, Stdout: "key_1 of org_1: reinstated, and enabled\n"},
		{Args: []string{"key", "reinstate", "--organization", "org_1", "--since", "2020-01-02T03:04:05.678Z"},
			Call:   `POST /v1/organizations/org_1/reinstate-keys {"since":"2020-01-02T03:04:05.678Z"}`,
			Answer: `{"organization_id":"org_1","reinstated":2,"left":1,"left_keys":[{"id":"key_1","reason":"leaked","detail":"it leaked"}]}`,
			Stdout: "key_1 stays revoked: it leaked\norg_1: 2 keys reinstated, 1 stay revoked\n", Stderr: "a thief may know others"},
		{Args: []string{"key", "reinstate", "", "--organization", "org_1", "--since", "1h"}, Code: cli.ExitUsage, Stderr: "is empty"},
		{Args: []string{"key", "reinstate", "key_1", "--organization", ""}, Code: cli.ExitUsage, Stderr: "is empty"},
		{Args: []string{"key", "reinstate", "--organization", "org_1", "--since", ""}, Code: cli.ExitUsage, Stderr: "is empty"},
		{Args: []string{"key", "reinstate", "--organization", "org_1"}, Code: cli.ExitUsage, Stderr: "give a key, or --organization with --since"},
		{Args: []string{"key", "reinstate", "key_1", "--since", "1h"}, Code: cli.ExitUsage, Stderr: "give a key, or --organization with --since"},
		{Args: []string{"key", "restore", "key_1", "--before", "2020-01-02"}, Call: `POST /v1/keys/key_1/restore {"before":"2020-01-02T00:00:00Z"}`,
			Answer: `{"restored":3}`, Stdout: "key_1: 3 keys enabled\n", Stderr: "a thief may know other keys"},
		{Args: []string{"key", "enable", "key_1"}, Call: `POST /v1/keys/key_1/enable {}`, Answer: key, Stdout: "key_1 of org_1: enabled\n"},
		{Args: []string{"key", "disable", "key_1", "--note", "n"}, Call: `POST /v1/keys/key_1/disable {"note":"n"}`,
			Answer: `{"id":"key_1","organization_id":"org_1","enabled":false,"disabled_by":"operator"}`, Stdout: "disabled by operator\n"},
		{Args: []string{"key", "rotate", "key_1", "--grace", "1m"}, Call: `POST /v1/keys/key_1/rotate {"grace_period_seconds":60}`,
			Answer: `{"id":"key_1","key":"sk_new"}`, Stdout: "sk_new\n", Stderr: "shown only once"},
		{Args: []string{"key", "set-limit", "key_1", "--none"}, Call: `POST /v1/keys/key_1/limit {"none":true}`, Answer: key, Stdout: "limit 5 in 60s by default\n"},
		{Args: []string{"key", "usage", "key_1"}, Call: "GET /v1/usage?by=day&format=json&key=key_1 ",
			Answer: `{"data":[{"day":"2026-01-02","admitted":3}]}`, Stdout: "2026-01-02  3"},
		{Args: []string{"key", "periods", "--owner", "acme"}, Call: "GET /v1/usage/periods?owner=acme ", Answer: `{"data":[{"spent":1234}]}`, Stdout: "1234"},
		{Args: []string{"key", "usage", "--top", "--by", "key"}, Call: "GET /v1/usage/top?by=key ", Answer: `{"since":"then"}`, Stdout: "busiest since then"},
	})
}

func TestKeyCommands_CallThePublicAPI(t *testing.T) {
	t.Parallel()
	const key = `{"id":"key_1","name":"ci","organization_id":"org_1","key":"sk_new","enabled":true,"state":"enabled"}`
	const me = "GET /api/v1/auth/me"
	for _, test := range []struct {
		args  string
		calls []string
	}{
		{"list --search ci", []string{"GET /api/v1/api-keys?limit=100&name=ci"}},
		{"show ci", []string{"GET /api/v1/api-keys?limit=200&name=ci", "GET /api/v1/api-keys/key_1"}},
		{"create ci --scope events:read", []string{me, "POST /api/v1/api-keys"}},
		{"enable key_1", []string{"PATCH /api/v1/api-keys/key_1"}},
		{"rotate key_1", []string{"GET /api/v1/api-keys/key_1", "POST /api/v1/api-keys/key_1/rotate"}},
		{"revoke key_1", []string{"GET /api/v1/api-keys/key_1", "DELETE /api/v1/api-keys/key_1"}},
		{"restore key_1 --before 1h", []string{"POST /api/v1/api-keys/restore?limit=200"}},
		{"verify sk_other", []string{"POST /api/v1/keys/verify"}},
		{"usage", []string{me, "GET /api/v1/organizations/org_1/usage?by=day&format=json"}},
		{"periods --policy month --organization org_2", []string{"GET /api/v1/organizations/org_2/usage/periods?policy=month"}},
		{"usage --top --by key --organization org_2", []string{"GET /api/v1/organizations/org_2/usage/top?by=key"}},
	} {
		var calls []string
		address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
			calls = append(calls, r.Method+" "+r.RequestURI)
			if got := r.Header.Get("X-API-Key"); got != "sk_mine" {
				t.Errorf("%s: the credential is %q", test.args, got)
			}
			// One object serves as a key, a list, the caller's description and a verdict.
			fmt.Fprintf(w, `%s,"data":[%s],"auth":{"organization_id":"org_1"},"valid":true}`, strings.TrimSuffix(key, "}"), key)
		})
		variables := []string{"SLUICE_URL=http://" + address, "SLUICE_API_KEY=sk_mine"}
		_, stderr, code := clitest.Run(t, variables, strings.Fields("key "+test.args)...)
		if code != cli.ExitDone || !slices.Equal(calls, test.calls) {
			t.Errorf("%s: code %d, %s; called %q, want %q", test.args, code, stderr, calls, test.calls)
		}
	}
}

func TestLogin_IsRenewedUsedAndEnded(t *testing.T) {
	t.Parallel()
	var calls []string
	address := "http://" + clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		calls = append(calls, strings.TrimSpace(r.Method+" "+r.URL.Path+" "+r.Header.Get("Authorization")))
		fmt.Fprintf(w, `{"token":"t%d","expires_at":"2020-01-01T00:00:00Z","refresh_token":"r"}`, len(calls))
	})
	home := t.TempDir()
	variables := []string{"HOME=" + home}
	var out bytes.Buffer
	env := shell.Env{Variables: variables, Stdin: strings.NewReader("a password\n"), Stdout: &out, Stderr: &out}
	if code := cli.Run(t.Context(), []string{"login", address, "--username", "ada"}, env); code != cli.ExitDone {
		t.Fatalf("login: code %d, %s", code, &out)
	}
	saved := filepath.Join(home, ".config", "sluice", "login.json")
	if info, err := os.Stat(saved); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the saved sign-in: %v, %v", info, err)
	}
	for _, args := range [][]string{{"key", "list", "--url", address}, {"logout"}} {
		if _, stderr, code := clitest.Run(t, variables, args...); code != cli.ExitDone {
			t.Errorf("%v: code %d, %s", args, code, stderr)
		}
	}
	want := []string{"POST /api/v1/auth/login", "POST /api/v1/auth/refresh", "GET /api/v1/api-keys Bearer t2", "GET /api/v1/auth/me Bearer t2", "POST /oauth2/revoke"}
	if !slices.Equal(calls, want) {
		t.Errorf("called %q, want %q", calls, want)
	}
	if _, err := os.Stat(saved); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the sign-in stays after logout: %v", err)
	}
}
