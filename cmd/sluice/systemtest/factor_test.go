package systemtest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"sluice/limiter/longtest"
)

// enrolled is a user with a second factor. oathtool plays the authenticator app.
type enrolled struct {
	account
	seed          string
	RecoveryCodes []string `json:"recovery_codes"`
}

func enrol(t *testing.T, c *cluster) enrolled {
	t.Helper()
	u := enrolled{account: register(t, c.urls[0])}
	call := request{method: "POST", path: "/api/v1/auth/me/totp", token: u.token, body: map[string]any{"password": u.password}}
	begun := must(t, c.urls[1], call, 200)
	u.seed = begun.field(t, "secret")
	call.method, call.body = "PUT", map[string]any{"ticket": begun.field(t, "ticket"), "code": u.code(t, "now")}
	if err := json.Unmarshal(must(t, c.urls[2], call, 200).body, &u); err != nil {
		t.Fatal(err)
	}
	return u
}

func (u enrolled) code(t *testing.T, at string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "oathtool", "--totp", "--base32", "--now", at, u.seed).Output()
	if err != nil {
		t.Fatalf("oathtool: %v", err)
	}
	return strings.TrimSpace(string(out))
}

func (a account) signInWith(password, code string) request {
	body := map[string]any{"username": a.username, "password": password, "code": code}
	return request{method: "POST", path: "/api/v1/auth/login", address: a.address, body: body}
}

func TestSecondFactor_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needProgram(t, "oathtool")
	c := startCluster(t, options{variables: []string{"SLUICE_LOG__LEVEL=debug"}})
	t.Run("a code works once", c.codeWorksOnce)
	t.Run("commands", c.factorCommands)
	t.Run("guards", c.guardsAreShownAndLifted)
	t.Run("seeds", c.seedsStaySecret)
}

func (c *cluster) codeWorksOnce(t *testing.T) {
	u := enrol(t, c)
	for _, code := range []string{u.code(t, "30 seconds"), u.RecoveryCodes[0]} {
		statuses := make([]int, len(c.urls))
		var all sync.WaitGroup
		for i, url := range c.urls {
			all.Go(func() {
				res, _ := send(url, u.signInWith(u.password, code))
				statuses[i] = res.status
			})
		}
		all.Wait()
		if slices.Sort(statuses); !slices.Equal(statuses, []int{200, 401, 401}) {
			t.Errorf("three nodes answered one code with %v", statuses)
		}
	}
}

func (c *cluster) factorCommands(t *testing.T) {
	u := enrol(t, c)
	login := func(input, want string, flags ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), binary, append([]string{"login", c.urls[0], "--username", u.username}, flags...)...)
		cmd.Env, cmd.Stdin = append(cleanEnvironment(), "XDG_CONFIG_HOME="+t.TempDir()), strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("login %v: %v, %s", flags, err, out)
		}
	}
	login(u.password, "add --code")
	login(u.password, "signed in", "--code", u.code(t, "30 seconds"), "--organization", u.username)
	oneTime, _, _ := strings.Cut(c.operate(t, 1, "user", "set-password", u.username, "--remove-factor"), "\n")
	login(oneTime+"\n"+u.password, "signed in")
}

func (c *cluster) guardsAreShownAndLifted(t *testing.T) {
	lockOut := func(guess request, subject, guard string) {
		t.Helper()
		eventually(t, readyWithin, "a refusal", func() error {
			if res, err := send(c.urls[1], guess); res.status != 429 {
				return fmt.Errorf("%v, %v", res, err)
			}
			return nil
		})
		if !c.whyShows(t, subject, guard) {
			t.Errorf("why %s does not show %s", subject, guard)
		}
	}
	u := enrol(t, c)
	lockOut(u.signInWith(u.password, "1"), u.username, "sign_in_code")
	c.operate(t, 1, "limits", "reset", u.username)
	must(t, c.urls[0], u.signInWith(u.password, u.code(t, "30 seconds")), 200)

	lockOut(u.signInWith("wrong", ""), u.address, "sign_in_minute")
	c.operate(t, 1, "limits", "reset", u.address)
	must(t, c.urls[0], u.signInWith(u.password, u.RecoveryCodes[0]), 200)
	c.operate(t, 1, "user", "set-password", u.username)
	if c.whyShows(t, u.username, "sign_in_minute") {
		t.Error("why shows the guard of a previous password")
	}
}

func (c *cluster) whyShows(t *testing.T, subject, policy string) bool {
	t.Helper()
	type limit struct{ Policy string }
	var answer struct{ Limits []limit }
	if err := json.Unmarshal([]byte(c.operate(t, 1, "why", subject, "--output", "json")), &answer); err != nil {
		t.Fatal(err)
	}
	return slices.Contains(answer.Limits, limit{policy})
}

func (c *cluster) seedsStaySecret(t *testing.T) {
	u, file := enrol(t, c), filepath.Join(t.TempDir(), "backup")
	c.operate(t, 1, "backup", file)
	places := map[string]string{"export": c.operate(t, 1, "export"), "audit log": c.operate(t, 1, "audit", "--output", "json")}
	raftLogs, _ := filepath.Glob(filepath.Join(c.dir, "*", "raft", "log.db"))
	for _, path := range raftLogs {
		places["Raft log"] += string(read(t, path))
	}
	for _, name := range []string{"export", "audit log", "Raft log"} {
		if !strings.Contains(places[name], u.userID) {
			t.Errorf("the %s does not have the user", name)
		}
	}
	for node := range c.urls {
		places["log"] += string(read(t, filepath.Join(c.dir, fmt.Sprintf("node%d.log", node+1))))
	}
	for name, text := range places {
		for _, secret := range []string{u.seed, u.RecoveryCodes[0], strings.ReplaceAll(u.RecoveryCodes[0], "-", "")} {
			if strings.Contains(text, secret) {
				t.Errorf("the %s has the secret %s", name, secret)
			}
		}
	}
	key := strings.TrimSpace(string(read(t, filepath.Join(c.dir, "key.secret"))))
	into := startCluster(t, options{nodes: 1, variables: []string{"SLUICE_SECRETS__KEY=" + key}})
	into.operate(t, 1, "restore", file)
	must(t, into.urls[0], u.signInWith(u.password, ""), 403)
	must(t, into.urls[0], u.signInWith(u.password, u.code(t, "30 seconds")), 200)
}
