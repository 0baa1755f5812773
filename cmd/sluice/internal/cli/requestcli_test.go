package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestRequests_FiltersAndExplains(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	run := func(line string, want int) (stdout, stderr string) {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}, strings.Fields(line)...)
		if code != want {
			t.Fatalf("%s: code %d, want %d: %s", line, code, want, stderr)
		}
		return strings.TrimSpace(stdout), stderr
	}
	send := func(path, secret string, status int) string {
		return nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+path, secret, nil, nil, status).Get("X-Request-Id")
	}
	secret, _ := run("key create shop --owner cus_1", cli.ExitDone)
	admitted, failed, anonymous := send("/api/v1/auth/me", secret, 200), send("/nothing", secret, 404), send("/api/v1/auth/me", "", 401)
	for flags, want := range map[string][]string{
		"":                           {admitted, failed, anonymous},
		"--limit 1":                  {anonymous},
		"--key shop":                 {admitted, failed},
		"--key " + secret:            {admitted, failed},
		"--owner cus_1 --status 4xx": {failed},
		"--status 401":               {anonymous},
		"--status failed":            {failed, anonymous},
		"--route other":              nil,
	} {
		stdout, stderr := run("requests --output json "+flags, cli.ExitDone)
		if got := requestIDs(t, stdout); !slices.Equal(got, want) || !strings.Contains(stderr, "the records reach back to 2") {
			t.Errorf("%q: got %v and %q, want %v and how far the records reach", flags, got, stderr, want)
		}
	}
	for flags, want := range map[string]string{"--status 42": "such as 429", "--limit 0": "from 1 to 1000", "--owner=": "owner is empty"} {
		if _, stderr := run("requests "+flags, cli.ExitUsage); !strings.Contains(stderr, want) {
			t.Errorf("%s: got %q, want %q", flags, stderr, want)
		}
	}
	for id, want := range map[string]string{admitted: "admitted, and Sluice answered 200", failed: "Sluice answered 404: not_found"} {
		if stdout, _ := run("why "+id, cli.ExitDone); !strings.HasPrefix(stdout, "request "+id+": "+want+"\n") || strings.Contains(stdout, "no node remembers") {
			t.Errorf("why: got %q, want %q", stdout, want)
		}
	}
}

func requestIDs(t *testing.T, lines string) (ids []string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		var r requestlog.Record
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatalf("%q is not one record: %v", line, err)
		}
		ids = append(ids, r.RequestID)
	}
	return ids
}

func TestRequests_FollowOutlivesARestart(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		list := adminapi.Requests{MissingNodes: []string{"down"}}
		switch fmt.Sprint(calls.Add(1), r.URL.Query().Get("after")) {
		case "1":
			list.Data, list.Cursor = []requestlog.Record{{RequestID: "b"}, {RequestID: "a"}}, "x"
		case "2x":
			w.WriteHeader(http.StatusBadGateway)
			return
		case "3x":
			list.Data, list.Cursor, list.SkippedOn = []requestlog.Record{{RequestID: "d"}, {RequestID: "c"}}, "y", []string{"restarted"}
		default:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, `{"status":403,"code":"forbidden","detail":"the end after %s"}`, r.URL.Query().Get("after"))
			return
		}
		json.NewEncoder(w).Encode(list)
	})
	stdout, stderr, code := clitest.Run(t, nil, "requests", "--follow", "--output", "json", "--admin", address)
	if got := strings.Join(requestIDs(t, stdout), ""); got != "abcd" || code != cli.ExitFailed {
		t.Errorf("got %q and the code %d, want abcd and a failure", got, code)
	}
	for _, want := range []string{"no response from down", "trying again", "responds again", "restarted may have been missed", "the end after y"} {
		if strings.Count(stderr, want) != 1 {
			t.Errorf("got %q, want %q once", stderr, want)
		}
	}
}

func TestRequests_CallersTextStaysText(t *testing.T) {
	t.Parallel()
	const text = "x\x1b[2J\nforged key=key_1\u202e"
	records := []requestlog.Record{{Method: text, Host: text, Path: text, Owner: text, UserID: text}}
	for command, answer := range map[string]any{
		"requests":               adminapi.Requests{Data: records},
		"requests --output json": adminapi.Requests{Data: records},
		"why id":                 explain.Answer{Requests: records},
	} {
		address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(answer) })
		stdout, stderr, _ := clitest.Run(t, nil, append(strings.Fields(command), "--admin", address)...)
		if strings.ContainsAny(stdout, "\x1b\u202e") || strings.Contains(stdout, "\nforged") || !strings.Contains(stdout, `\nforged key=key_1\u202e"`) {
			t.Errorf("%s: got %q and %q, want the text escaped and in quotes", command, stdout, stderr)
		}
	}
}
