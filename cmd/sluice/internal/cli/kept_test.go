package cli_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/prepaid"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/secret"
)

// This file tests what a change keeps, and what it asks before it drops something.

func answerOf[T any](n *warnedNode, line string) (answer T) {
	n.t.Helper()
	stdout, _ := n.run(line + " --output json")
	if err := json.Unmarshal([]byte(stdout), &answer); err != nil {
		n.t.Fatalf("%s: %v", line, err)
	}
	return answer
}

// declined runs a command at a terminal, where it must ask with these words, and stop at a no.
func (n *warnedNode) declined(line, words string) {
	n.t.Helper()
	stderr, code := runTyping(n.t.Context(), n.member.Node.AdminAddr().String(), line, strings.NewReader("n\n"))
	if code != cli.ExitFailed || !strings.Contains(stderr, "[y/N]") || !strings.Contains(stderr, words) {
		n.t.Errorf("%s: got the code %d and %q, want a question with %q", line, code, stderr, words)
	}
}

func TestWindow_KeepsWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", "[[limits.policies]]\nname = 'credits'\nby = ['owner']\nalgorithm = 'balance'\n")
	n.run("key create q")
	type terms struct {
		number       int64
		window, zone string
		day          int64
	}
	ofKey := func() terms {
		l := answerOf[organization.KeyBody](n, "key show q").RateLimit
		return terms{l.Limit, cmp.Or(l.Window, fmt.Sprintf("%ds", l.WindowSeconds)), l.TimeZone, l.AnchorDay}
	}
	const balance = "balance create default credits --owner acme"
	ofRefill := func() terms {
		r := answerOf[prepaid.Balance](n, balance).Refill
		return terms{r.Amount, r.Window, *cmp.Or(r.TimeZone, new("")), *cmp.Or(r.AnchorDay, new(int64))}
	}
	random := rand.New(rand.NewPCG(1, 0))
	for _, c := range []struct {
		command string
		windows []string
		read    func() terms
	}{
		{"key update q --limit", []string{"", "month", "month", "week", "3600s"}, ofKey},
		{"key set-limit q --limit", []string{"", "month", "month", "week", "3600s"}, ofKey},
		{balance + " --refill", []string{"", "month", "week", "week"}, ofRefill},
	} {
		n.run(c.command + " 20 --window week --anchor-day 5 --time-zone Asia/Tokyo")
		for range 25 {
			before, window := c.read(), c.windows[random.IntN(len(c.windows))]
			want := terms{number: 1 + random.Int64N(50), window: cmp.Or(window, before.window)}
			if want.window == before.window {
				want.day, want.zone = before.day, before.zone
			}
			line := fmt.Sprint(c.command, " ", want.number)
			if window != "" {
				line += " --window " + window
			}
			calendar := !strings.HasSuffix(want.window, "s")
			if calendar && random.IntN(3) == 0 {
				want.day = 2 + random.Int64N(6)
				line += fmt.Sprint(" --anchor-day ", want.day)
			}
			if calendar && random.IntN(3) == 0 {
				want.zone = "Europe/Berlin"
				line += " --time-zone " + want.zone
			}
			n.run(line)
			if got := c.read(); got != want {
				t.Errorf("%s, after %v: got %v, want %v", line, before, got, want)
			}
		}
	}

	n.run("key update q --limit 9 --window month --anchor-day 5 --time-zone Asia/Tokyo")
	n.run("key update q --anchor-day 1 --time-zone UTC")
	if got := ofKey(); got.number != 9 || got.window != "month" || got.day > 1 || got.zone == "Asia/Tokyo" {
		t.Errorf("got %v, want 9 a month from the first day in UTC", got)
	}
	_, stderr := n.run("key create plain --window 1m")
	n.says("a window without a limit", stderr, "--window has no effect", true)
}

func TestKeyLimit_ZeroIsRefused(t *testing.T) {
	t.Parallel()
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"key", "create", "a", "--limit", "0"}, Code: cli.ExitUsage, Stderr: "at least 1"},
		{Args: []string{"key", "update", "key_1", "--name", "a", "--limit", "0"}, Code: cli.ExitUsage, Stderr: "at least 1"},
	})
}

func TestKeyRotate_SaysThatItEndsAGrace(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	n.apply("", "")
	first, _ := n.run("key create customer")
	const rotate, ends = "key rotate customer --grace 1h", "ends that secret immediately"
	_, stderr := n.run(rotate)
	n.says("the first rotation", stderr, ends, false)
	n.declined(rotate, ends)
	if admitted, _ := n.request(first); !admitted {
		t.Error("the first secret is refused after a declined rotation")
	}
	_, stderr = n.run(rotate)
	n.says("the second rotation", stderr, ends, true)
}

func TestBlockAdd_KeepsTheLongerBlock(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	const add = "block add 203.0.113.0/24 "
	var last string
	for _, step := range []struct {
		flags string
		kept  bool
	}{{"--for 1h --note a", false}, {"--for 1m", true}, {"--for 2h --note b", false}, {"--note c", false}, {"--for 9h", true}} {
		stdout, stderr := n.run(add + step.flags + " --output json")
		n.says(step.flags, stderr, "first run `sluice block remove 203.0.113.0/24`", step.kept)
		stored, err := json.MarshalIndent(answerOf[struct{ Data []adminapi.Block }](n, "block list").Data[0], "", "  ")
		if err != nil || stdout != string(stored) || (stdout == last) != step.kept {
			t.Errorf("%s: got %s after %s, and the list has %s (%v); want it unchanged: %t", step.flags, stdout, last, stored, err, step.kept)
		}
		last = stdout
	}
}

func TestBlock_HostBits(t *testing.T) {
	t.Parallel()
	file := (&warnedNode{t: t}).file("192.0.2.7/24\n64.0.0.7/2\n")
	add := func(argument, network, stderr string) clitest.Exchange {
		return clitest.Exchange{Args: []string{"block", "add", argument}, Call: `POST /v1/blocks {"network":"` + network + `"}`, Answer: `{}`, Stderr: stderr}
	}
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"block", "add", "192.0.2.7/2"}, Code: cli.ExitUsage, Stderr: "would block all of 192.0.0.0/2"},
		{Args: []string{"block", "add", "192.0.2.1", "::ffff:192.0.2.7/103"}, Code: cli.ExitUsage, Stderr: "would block all of 192.0.0.0/7"},
		{Args: []string{"block", "add", "2001:db8::1/6"}, Code: cli.ExitUsage, Stderr: "would block all of 2000::/6"},
		add("192.0.2.7/8", "192.0.0.0/8", "192.0.2.7/8 has host bits, and is read as 192.0.0.0/8"),
		add("192.0.0.0/2", "192.0.0.0/2", ""),
		{Args: []string{"block", "add", "--file", file}, Call: `POST /v1/blocks/add-many {"networks":["64.0.0.0/2","192.0.2.0/24"]}`, Answer: `{}`,
			Stderr: "is read as 64.0.0.0/2\nsluice: further networks that are read without their host bits: 1"},
	})
}

// Another command stores its settings between this command's check and its change.
func TestSettingsApply_SucceedsIfAnEqualCommandCameFirst(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	settings := func(limit int) string { return n.file(fmt.Sprintf("plans.pro.limit = %d\n", limit)) }
	for _, test := range []struct{ mine, other, code int }{{900, 900, cli.ExitDone}, {901, 902, cli.ExitFailed}} {
		other := "settings apply --yes --prune " + settings(test.other)
		answer := &lateAnswer{before: func() { clitest.Run(t, n.variables, strings.Fields(other)...) }, Reader: strings.NewReader("y\n")}
		text, code := runTyping(t.Context(), n.member.Node.AdminAddr().String(), "settings apply "+settings(test.mine), answer)
		if code != test.code || !strings.Contains(text, map[int]string{cli.ExitDone: "the same settings", cli.ExitFailed: "review them"}[code]) {
			t.Errorf("%v: got the code %d: %s", test, code, text)
		}
	}
}

func TestKeyringInstall_EqualCommandsAtOnceSucceed(t *testing.T) {
	t.Parallel()
	n := startWarnedNode(t)
	file := n.file(secret.New())
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if _, stderr, code := clitest.Run(t, n.variables, "cluster", "keyring", "install", "--key-file", file); code != cli.ExitDone {
				t.Errorf("got the code %d: %s", code, stderr)
			}
		})
	}
	wg.Wait()
	if got := answerOf[adminapi.KeyringStatus](n, "cluster keyring list").Version; got != 1 {
		t.Errorf("the keyring has the version %d, want 1", got)
	}
}

// lateAnswer is a user's answer to a question. Something else happens before it.
type lateAnswer struct {
	io.Reader
	before func()
	once   sync.Once
}

func (a *lateAnswer) Read(p []byte) (int, error) {
	a.once.Do(a.before)
	return a.Reader.Read(p)
}
