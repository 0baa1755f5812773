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

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

func enrol(t *testing.T, c *harness.Cluster) harness.Enrolled {
	t.Helper()
	u := harness.Enrolled{Account: harness.Register(t, c.URLs[0])}
	call := harness.Request{Method: "POST", Path: "/api/v1/auth/me/totp", Token: u.Token, Body: map[string]any{"password": u.Password}}
	begun := harness.Must(t, c.URLs[1], call, 200)
	u.Seed = begun.Field(t, "secret")
	call.Method, call.Body = "PUT", map[string]any{"ticket": begun.Field(t, "ticket"), "code": codeOf(t, u, "now")}
	if err := json.Unmarshal(harness.Must(t, c.URLs[2], call, 200).Body, &u); err != nil {
		t.Fatal(err)
	}
	return u
}

func codeOf(t *testing.T, u harness.Enrolled, at string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "oathtool", "--totp", "--base32", "--now", at, u.Seed).Output()
	if err != nil {
		t.Fatalf("oathtool: %v", err)
	}
	return strings.TrimSpace(string(out))
}

func TestSecondFactor_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "oathtool")
	c := harness.StartCluster(t, harness.Options{Variables: []string{"SLUICE_LOG__LEVEL=debug"}})
	t.Run("a code works once", func(t *testing.T) { codeWorksOnce(t, c) })
	t.Run("commands", func(t *testing.T) { factorCommands(t, c) })
	t.Run("guards", func(t *testing.T) { guardsAreShownAndLifted(t, c) })
	t.Run("seeds", func(t *testing.T) { seedsStaySecret(t, c) })
}

func codeWorksOnce(t *testing.T, c *harness.Cluster) {
	u := enrol(t, c)
	for _, code := range []string{codeOf(t, u, "30 seconds"), u.RecoveryCodes[0]} {
		statuses := make([]int, len(c.URLs))
		var all sync.WaitGroup
		for i, url := range c.URLs {
			all.Go(func() {
				res, _ := harness.Send(url, u.SignInWith(u.Password, code))
				statuses[i] = res.Status
			})
		}
		all.Wait()
		if slices.Sort(statuses); !slices.Equal(statuses, []int{200, 401, 401}) {
			t.Errorf("three nodes answered one code with %v", statuses)
		}
	}
}

func factorCommands(t *testing.T, c *harness.Cluster) {
	u := enrol(t, c)
	login := func(input, want string, flags ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), harness.Binary(), append([]string{"login", c.URLs[0], "--username", u.Username}, flags...)...)
		cmd.Env, cmd.Stdin = append(harness.CleanEnvironment(), "XDG_CONFIG_HOME="+t.TempDir()), strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("login %v: %v, %s", flags, err, out)
		}
	}
	login(u.Password, "add --code")
	login(u.Password, "signed in", "--code", codeOf(t, u, "30 seconds"), "--organization", u.Username)
	oneTime, _, _ := strings.Cut(c.Operate(t, 1, "user", "set-password", u.Username, "--remove-factor"), "\n")
	login(oneTime+"\n"+u.Password, "signed in")
}

func guardsAreShownAndLifted(t *testing.T, c *harness.Cluster) {
	lockOut := func(guess harness.Request, subject, guard string) {
		t.Helper()
		harness.Eventually(t, harness.ReadyWithin, "a refusal", func() error {
			if res, err := harness.Send(c.URLs[1], guess); res.Status != 429 {
				return fmt.Errorf("%v, %v", res, err)
			}
			return nil
		})
		if !whyShows(t, c, subject, guard) {
			t.Errorf("why %s does not show %s", subject, guard)
		}
	}
	u := enrol(t, c)
	lockOut(u.SignInWith(u.Password, "1"), u.Username, "sign_in_code")
	c.Operate(t, 1, "limits", "reset", u.Username)
	harness.Must(t, c.URLs[0], u.SignInWith(u.Password, codeOf(t, u, "30 seconds")), 200)

	lockOut(u.SignInWith("wrong", ""), u.Address, "sign_in_minute")
	c.Operate(t, 1, "limits", "reset", u.Address)
	harness.Must(t, c.URLs[0], u.SignInWith(u.Password, u.RecoveryCodes[0]), 200)
	c.Operate(t, 1, "user", "set-password", u.Username)
	if whyShows(t, c, u.Username, "sign_in_minute") {
		t.Error("why shows the guard of a previous password")
	}
}

func whyShows(t *testing.T, c *harness.Cluster, subject, policy string) bool {
	t.Helper()
	type limit struct{ Policy string }
	var answer struct{ Limits []limit }
	if err := json.Unmarshal([]byte(c.Operate(t, 1, "why", subject, "--output", "json")), &answer); err != nil {
		t.Fatal(err)
	}
	return slices.Contains(answer.Limits, limit{policy})
}

func seedsStaySecret(t *testing.T, c *harness.Cluster) {
	u, file := enrol(t, c), filepath.Join(t.TempDir(), "backup")
	c.Operate(t, 1, "backup", file)
	places := map[string]string{"export": c.Operate(t, 1, "export"), "audit log": c.Operate(t, 1, "audit", "--output", "json")}
	raftLogs, _ := filepath.Glob(filepath.Join(c.Dir, "*", "raft", "log.db"))
	for _, path := range raftLogs {
		places["Raft log"] += string(harness.ReadFile(t, path))
	}
	for _, name := range []string{"export", "audit log", "Raft log"} {
		if !strings.Contains(places[name], u.UserID) {
			t.Errorf("the %s does not have the user", name)
		}
	}
	for node := range c.URLs {
		places["log"] += string(harness.ReadFile(t, filepath.Join(c.Dir, fmt.Sprintf("node%d.log", node+1))))
	}
	for name, text := range places {
		for _, secret := range []string{u.Seed, u.RecoveryCodes[0], strings.ReplaceAll(u.RecoveryCodes[0], "-", "")} {
			if strings.Contains(text, secret) {
				t.Errorf("the %s has the secret %s", name, secret)
			}
		}
	}
	key := strings.TrimSpace(string(harness.ReadFile(t, filepath.Join(c.Dir, "key.secret"))))
	into := harness.StartCluster(t, harness.Options{Nodes: 1, Variables: []string{"SLUICE_SECRETS__KEY=" + key}})
	into.Operate(t, 1, "restore", file)
	harness.Must(t, into.URLs[0], u.SignInWith(u.Password, ""), 403)
	harness.Must(t, into.URLs[0], u.SignInWith(u.Password, codeOf(t, u, "30 seconds")), 200)
}
