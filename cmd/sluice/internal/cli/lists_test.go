package cli_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alecthomas/kong"

	"sluice/authapi/account/organization"
	"sluice/cmd/sluice/internal/cli"
	"sluice/limiter/base/longtest"
	"sluice/node/nodetest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// listings has arguments with which each command that takes a number of entries lists several in a [shop].
var listings = map[string][]string{
	"audit":           {"", "--organization ORG", "--event api_key.created", "--actor BOB"},
	"balance entries": {"CREDITS"},
	"balance list":    {"", "ORG"},
	"invitation list": {"ORG"},
	"key list":        {"--organization ORG", "--organization ORG --owner acme", "--organization ORG --changed-since 1h"},
	"member list":     {"ORG"},
	"org list":        {"", "--search 1"},
	"owner list":      {"ORG"},
	"requests":        {""},
	"token revoked":   {""},
	"user list":       {"", "--search d"},
}

// wholeListings print all that the cluster has, which a setting or a bound keeps small.
var wholeListings = []string{"block list", "cluster keyring list", "session list", "webhook list"}

// listed runs a listing, and reports whether it says that it leaves entries out.
func (s *shop) listed(line string, limit int) (entries []string, more bool) {
	s.t.Helper()
	stdout, stderr := s.run(s.expand(fmt.Sprintf("%s --output json --limit %d", line, limit)))
	return strings.Split(stdout, "\n"), strings.Contains(stderr, "--limit")
}

func TestListings_SayWhatTheyLeaveOut(t *testing.T) {
	t.Parallel()
	n := startShopNode(t)
	n.run("settings apply --yes --prune " + n.file(shopSettings+`auth.issuers = [{ issuer = "https://idp.example", audience = "api", `+
		`jwks_url = "http://127.0.0.1:1/keys" }]`))
	s := openShop(t, n, 1)
	for _, line := range []string{
		"owner set ORG zeta", "balance grant CREDITS 5 --reference again",
		"token revoke --issuer https://idp.example --subject a", "token revoke --issuer https://idp.example --subject b",
	} {
		s.do(line)
	}
	for range 2 {
		nodetest.Send(t, http.MethodGet, nodetest.PublicURL(s.member)+"/api/v1/auth/verify", s.backend, nil)
	}
	parser, err := cli.NewParser()
	if err != nil {
		t.Fatal(err)
	}
	for _, command := range parser.Model.Leaves(false) {
		name := strings.TrimPrefix(command.FullPath(), "sluice ")
		bounded := slices.ContainsFunc(command.Flags, func(f *kong.Flag) bool { return f.Name == "limit" && f.HasDefault })
		isListing := (bounded && !strings.HasPrefix(name, "bench")) || command.Name == "list"
		if isListing && listings[name] == nil && (bounded || !slices.Contains(wholeListings, name)) {
			t.Errorf("`%s` is not classified: add it to listings or to wholeListings", name)
		}
		for _, arguments := range listings[name] {
			line := name + " " + arguments
			all, more := s.listed(line, 1000)
			if more || len(all) < 2 {
				t.Fatalf("%s: got %d entries, and a note: %t; want several, and none", line, len(all), more)
			}
			for limit, want := range map[int]bool{len(all): false, len(all) - 1: true, 1: true} {
				if entries, more := s.listed(line, limit); more != want || len(entries) != limit {
					t.Errorf("%s: got %d of %d entries, and a note: %t; want %d, and %t", line, len(entries), len(all), more, limit, want)
				}
			}
		}
	}
}

// These are the listings of "After a break-in", with more entries than they print by default.
func TestListings_MissNothingInSilenceAfterABreakIn_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const users, keys = 300, 500
	s := openShop(t, startShopNode(t), 1)
	var file strings.Builder
	for i := range users {
		fmt.Fprintf(&file, `{"type":"user","username":"user%d","email":"user%[1]d@example.com"}`+"\n", i)
	}
	s.do("import " + s.file(file.String()))
	for i := range keys {
		nodetest.Exchange(t, http.MethodPost, nodetest.PublicURL(s.member)+"/api/v1/api-keys", s.bob.Token,
			map[string]any{"name": fmt.Sprint("stolen", i), "organization_id": s.bob.Org, "scopes": []string{"events:read"}}, nil, http.StatusCreated)
	}
	if shown := s.do("user set-password BOB --unlink-identities --remove-factor --output json"); strings.Count(shown, `"stolen`) != keys {
		t.Errorf("set-password lists %d keys, want %d", strings.Count(shown, `"stolen`), keys)
	}
	for line, least := range map[string]int{
		"user list": users, "org list": users, "audit --actor BOB --since 1h": keys, "audit --since 1h": keys,
		"key list --organization PERSONAL --changed-since 1h --enabled": keys,
	} {
		if _, stderr := s.run(s.expand(line)); !strings.Contains(stderr, "raise --limit") {
			t.Errorf("%s: got %q on standard error, want a note", line, stderr)
		}
		if all, more := s.listed(line, 100_000); more || len(all) < least {
			t.Errorf("%s: got %d entries, and a note: %t; want at least %d, and none", line, len(all), more, least)
		}
	}
}

func TestLeaving_NamesKeysBeyondTheBoundOfASearch_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := openShop(t, startShopNode(t), 1)
	var rows []state.ImportRow
	for i := range organization.MaxKeysScanned + organization.KeyPage {
		key := fsmtest.NewKey(fmt.Sprintf("key_%026d", i), s.expand("ORG"), time.Now().UnixMilli(), "events:read") // sorts before Bob's
		key.Hash = fsmtest.Hash(fmt.Sprint(i))
		rows = append(rows, state.ImportRow{Key: &key})
	}
	for batch := range slices.Chunk(rows, 256) {
		s.propose(state.ImportAccounts{Rows: batch})
	}
	if all, _ := s.listed("key list --organization ORG", 0); len(all) <= len(rows) {
		t.Fatalf("the organization has %d keys, want more than %d", len(all), len(rows))
	}
	for _, line := range []string{"member remove ORG BOB", "user set-password BOB", "user disable BOB --keep-seller-keys"} {
		if stdout, stderr := s.run(s.expand(line)); !strings.Contains(stdout+stderr, s.expand("BACKEND")) {
			t.Errorf("%s does not name the backend's key: %s\n%s", line, stdout, stderr)
		}
	}
}
