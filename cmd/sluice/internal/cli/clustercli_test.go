package cli_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/config"
)

func TestClusterStatus_TextAndJSON(t *testing.T) {
	t.Parallel()
	lag, settings := uint64(3), uint64(7)
	status := adminapi.ClusterStatus{Cluster: "c", ClusterID: "clu_1", AnsweredBy: "nod_a", Leader: "nod_a", Nodes: []adminapi.NodeStatus{
		{ID: "nod_a", Name: "one", Role: "leader", Alive: true, Lag: &lag, SettingsVersion: &settings, InRoster: true, PeerAddress: "10.0.0.1:7100", Version: "1"},
		{ID: "nod_b", Role: "voter"},
	}}
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path != "/v1/cluster" {
			t.Errorf("called %s %s", r.Method, r.URL.Path)
		}
		if err := json.NewEncoder(w).Encode(status); err != nil {
			t.Error(err)
		}
	})
	stdout, stderr, code := clitest.Run(t, nil, "cluster", "status", "--admin", address)
	if code != cli.ExitDone || !strings.Contains(stdout, "nod_a  one   leader  yes    3    yes     7         10.0.0.1:7100  1\n") || !strings.Contains(stdout, "nod_b  -     voter   no     -    no      -         -              -\n") {
		t.Errorf("code %d, %s\n%s", code, stderr, stdout)
	}
	if strings.Contains(stdout, "allowances") {
		t.Errorf("without quotas:\n%s", stdout)
	}
	// A loss is told, but nothing is wrong.
	status.Nodes[0].Allowances, status.Nodes[1].Allowances, status.LostAllowances = 12, 3, []adminapi.LostAllowances{{Detail: "one lost its counts"}}
	stdout, stderr, code = clitest.Run(t, nil, "cluster", "status", "--admin", address)
	if code != cli.ExitDone || !strings.HasSuffix(stdout, "\nallowances of quotas: 12 on one, 3 on nod_b\nnote: one lost its counts\n") {
		t.Errorf("code %d, %s\n%s", code, stderr, stdout)
	}
	status.Nodes[1].Problems, status.Causes = []string{"does not answer"}, []string{"nod_b does not answer"}
	stdout, stderr, code = clitest.Run(t, nil, "cluster", "status", "--admin", address, "--output", "json")
	var got adminapi.ClusterStatus
	if err := json.Unmarshal([]byte(stdout), &got); err != nil || code != cli.ExitFailed || len(got.Nodes) != 2 || !strings.Contains(stderr, "1 thing is wrong") {
		t.Errorf("code %d, %v, %s\n%s", code, err, stderr, stdout)
	}
}

func TestClusterStatus_OneLineForEachCause(t *testing.T) {
	t.Parallel()
	status := adminapi.ClusterStatus{
		Nodes:    []adminapi.NodeStatus{{ID: "nod_a", Name: "one", Problems: []string{"does not answer", "is not in the roster"}}},
		Problems: []string{"a share is out of reach"}, Causes: []string{"one is down"},
	}
	for i := range 27 {
		name := fmt.Sprint("old", i)
		status.Leaves = append(status.Leaves, adminapi.LeaveEntry{Name: name, LeftAt: time.Now().Add(-time.Duration(i) * time.Minute)})
		status.LostAllowances = append(status.LostAllowances, adminapi.LostAllowances{Name: name, Cause: "removed", Detail: name + " was removed"})
	}
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(status) })
	stdout, stderr, code := clitest.Run(t, nil, "cluster", "status", "--admin", address)
	for part, want := range map[string]int{"\n! ": 1, "! one is down\n": 1, " has left": 1, "old0 () has left": 1, "27 nodes have left": 1, "note: ": 1, "old26": 1} {
		if got := strings.Count(stdout, part); got != want {
			t.Errorf("%q appears %d times, want %d:\n%s", part, got, want, stdout)
		}
	}
	if code != cli.ExitFailed || !strings.Contains(stderr, "1 thing is wrong") {
		t.Errorf("got code %d and %q, want a failure with 1 thing wrong", code, stderr)
	}
}

// What `cluster add` prints is a configuration, with all that a new node needs beside its addresses and the secrets.
func TestClusterAdd_IsAConfiguration(t *testing.T) {
	t.Parallel()
	status := adminapi.ClusterStatus{Cluster: "c", Certificates: true, Nodes: []adminapi.NodeStatus{{ID: "nod_a", Alive: true, PeerAddress: "10.0.0.1:7100"}}}
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(status); err != nil {
			t.Error(err)
		}
	})
	stdout, stderr, code := clitest.Run(t, nil, "cluster", "add", "--non-voter", "--admin", address)
	path := filepath.Join(t.TempDir(), "node.toml")
	if err := os.WriteFile(path, []byte(stdout), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.LoadUnchecked(path, nil)
	switch {
	case err != nil:
		t.Errorf("error is %v, want nil\n%s%s", err, stderr, stdout)
	case code != cli.ExitDone:
		t.Errorf("exit code is %v, want %v\n%s%s", code, cli.ExitDone, stderr, stdout)
	case cfg.Membership.Voter:
		t.Errorf("voter is true, want false\n%s%s", stderr, stdout)
	case cfg.Cluster != "c":
		t.Errorf("cluster is %q, want %q\n%s%s", cfg.Cluster, "c", stderr, stdout)
	case len(cfg.Join) != 1:
		t.Errorf("join is %v, want one address\n%s%s", cfg.Join, stderr, stdout)
	case !strings.Contains(stdout, "instead of cluster and initial_members"):
		t.Errorf("got no advice about cluster and initial_members, want it\n%s%s", stderr, stdout)
	case !strings.Contains(stdout, "Copy a node's node.toml"):
		t.Errorf("got no advice to copy a node's file, want it\n%s%s", stderr, stdout)
	case cfg.Peer.TLSCert == "":
		t.Errorf("tls_cert is empty, want a path\n%s%s", stderr, stdout)
	case cfg.Peer.TLSKey == "":
		t.Errorf("tls_key is empty, want a path\n%s%s", stderr, stdout)
	case cfg.Peer.TLSCA == "":
		t.Errorf("tls_ca is empty, want a path\n%s%s", stderr, stdout)
	case !strings.Contains(stdout, "sluice cert new node"):
		t.Errorf("got no advice to run sluice cert new node, want it\n%s%s", stderr, stdout)
	}
}

func TestCluster_RemoveTransferAdd(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" {
			fmt.Fprint(w, `{"cluster":"prod","nodes":[{"alive":true,"peer_address":"10.0.0.1:7100"},{"peer_address":"10.0.0.2:7100"}]}`)
			return
		}
		var in struct {
			Node  string
			Force bool
		}
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil || r.Method != http.MethodPost || r.Header.Get("Content-Type") != "application/json" {
			t.Errorf("%s %s: %v", r.Method, r.URL.Path, err)
		}
		switch {
		case r.URL.Path == "/v1/cluster/promote" || r.URL.Path == "/v1/cluster/demote":
			fmt.Fprintf(w, `{"node":%q,"voter":%t}`, in.Node, r.URL.Path == "/v1/cluster/promote")
		case r.URL.Path == "/v1/cluster/transfer-leader":
			fmt.Fprintf(w, `{"leader":"nod_b"}`)
		case in.Node == "node9":
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			fmt.Fprint(w, `{"status":404,"code":"not_found","detail":"no member"}`)
		case in.Force:
			fmt.Fprintf(w, `{"node":%q,"heir":"","lost_allowances":4}`, in.Node)
		default:
			fmt.Fprintf(w, `{"node":%q,"heir":"nod_b"}`, in.Node)
		}
	})
	for _, test := range []struct {
		args   []string
		code   int
		stdout string
		stderr string
	}{
		{[]string{"remove", "nod_a"}, cli.ExitDone, "nod_a has left; nod_b has its share\n", ""},
		{[]string{"remove", "nod_a", "--force"}, cli.ExitDone, "nod_a is removed; its share of each rate comes back in windows that begin from now on\nits allowances of quotas (4) count as spent", ""},
		{[]string{"remove", "nod_a", "--output", "json"}, cli.ExitDone, `"heir": "nod_b"`, ""},
		{[]string{"remove", "node9"}, cli.ExitFailed, "", "not_found: no member"},
		{[]string{"remove"}, cli.ExitUsage, "", "expected"},
		{[]string{"transfer-leader"}, cli.ExitDone, "nod_b leads\n", ""},
		{[]string{"transfer-leader", "nod_b"}, cli.ExitDone, "nod_b leads\n", ""},
		{[]string{"promote", "nod_a"}, cli.ExitDone, "nod_a votes\n", ""},
		{[]string{"demote", "nod_a"}, cli.ExitDone, "nod_a listens, validates and limits, and does not vote\n", ""},
		{[]string{"demote"}, cli.ExitUsage, "", "expected"},
		{[]string{"add", "--non-voter"}, cli.ExitDone, "join = [\"10.0.0.1:7100\"]\nmembership.voter = false\n", ""},
		{[]string{"add"}, cli.ExitDone, "cluster = \"prod\"\njoin = [\"10.0.0.1:7100\"]\n", ""},
	} {
		stdout, stderr, code := clitest.Run(t, nil, append(append([]string{"cluster"}, test.args...), "--admin", address)...)
		if code != test.code || !strings.Contains(stdout, test.stdout) || !strings.Contains(stderr, test.stderr) {
			t.Errorf("%v: code %d, %s%s; want %d, %s%s", test.args, code, stdout, stderr, test.code, test.stdout, test.stderr)
		}
	}
}

func TestClusterKeys_CallTheAdminAPI(t *testing.T) {
	t.Parallel()
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"cluster", "keyring", "list"}, Call: "GET /v1/cluster/keyring ",
			Answer: `{"version":1,"primary":"aa","keys":[{"id":"aa","primary":true,"installed_at":null,"installed_on":2,"used_by":1}],"nodes":[{},{},{}],"notes":["nod_1: goes by version 0"]}`, Code: cli.ExitFailed, Stdout: "aa   yes     with the cluster  2 of 3    1 of 3\n! nod_1: goes by version 0\n", Stderr: "1 of 3 nodes do not use this keyring"},
		{Args: []string{"cluster", "keyring", "install"}, Call: "POST /v1/cluster/keyring/install {}",
			Answer: `{"key":"bb","changed":true}`, Stdout: "bb is installed"},
		{Args: []string{"cluster", "keyring", "install", "--key-file", "testdata/none"}, Code: cli.ExitUsage, Stderr: "open testdata/none"},
		{Args: []string{"cluster", "keyring", "install", "--key-file", "-"}, Code: cli.ExitUsage, Stderr: "there is no standard input"},
		{Args: []string{"cluster", "keyring", "use", "bb"}, Call: `POST /v1/cluster/keyring/use {"key":"bb"}`,
			Answer: `{"key":"bb","changed":true,"notes":["nod_1: does not answer"]}`, Stdout: "! nod_1: does not answer\n"},
		{Args: []string{"cluster", "keyring", "remove", "aa"}, Call: `POST /v1/cluster/keyring/remove {"key":"aa"}`,
			Answer: `{"status":409,"code":"conflict","detail":"the key is in use"}`, Code: cli.ExitFailed, Stderr: "conflict: the key is in use"},
		{Args: []string{"cluster", "keyring", "use", "slsec_abc"}, Code: cli.ExitUsage, Stderr: "this looks like a key itself"},
		{Args: []string{"cluster", "rotate-signing-key"}, Call: `POST /v1/cluster/rotate-signing-key {}`,
			Answer: `{"id":"kid","algorithm":"HS256","signs_from":"soon"}`, Stdout: "kid (HS256) signs from soon;"},
	})
}

func TestStatus_SaysWhenTheLevelRises(t *testing.T) {
	t.Parallel()
	for fields, when := range map[string]string{
		`"nodes":[{"level":6},{"name":"b","level":5},{"name":"c"}]`:      "ten minutes after the new version also runs on b, c",
		`"nodes":[{"level":6,"version":"6"},{"name":"b","version":"6"}]`: "ten minutes after the cluster hears from b again, still with the new version",
		`"nodes":[{"level":6,"version":"6"},{"name":"b","version":"5"},{"name":"c","version":"6"}]`: "ten minutes after the new version also runs on b, " +
			"and after the cluster hears from c again, still with the new version",
		`"nodes":[{"level":6}]`: "in about ten minutes",
		`"nodes":[{"level":6}],"level_rises_at":"2030-01-01T10:00:00Z"`: "at 2030-01-01T10:00:00Z",
	} {
		clitest.CheckExchanges(t, []clitest.Exchange{{
			Args: []string{"cluster", "status"}, Call: "GET /v1/cluster ", Answer: `{"level":5,` + fields + `}`,
			Stdout: "upgrade: the level rises from 5 to 6 " + when + "; after that, no node can go back\n",
		}})
	}
}

func TestFigures_LeaveOutEmptySteps(t *testing.T) {
	t.Parallel()
	clitest.CheckExchanges(t, []clitest.Exchange{{Args: []string{"cluster", "figures", "--range", "week"}, Call: "GET /v1/figures?range=week ",
		Answer: `{"series":{"requests_ok":[null,4,1,null],"idle":[null]}}`, Stdout: "MAX\nrequests_ok  1       2.5   4\n"}})
}
