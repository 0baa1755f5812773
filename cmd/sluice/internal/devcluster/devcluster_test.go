package devcluster

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/node/config"
)

// TestDevDirectory_IsTheSameTheNextTime makes a directory's files, opens them again, and moves them to another port.
func TestDevDirectory_IsTheSameTheNextTime(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first, second := freePair(t, 9601), freePair(t, 9701)
	made, err := openDevCluster(dir, 2, first, nil)
	if err != nil {
		t.Fatal(err)
	}
	again, err := openDevCluster(dir, 0, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(again.nodes) != 2 || again.echo != made.echo || again.urls()[1] != fmt.Sprintf("http://127.0.0.1:%d", first+1) {
		t.Errorf("opened again: %+v", again)
	}
	moved, err := openDevCluster(dir, 2, second, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join(moved.urls(), " "), fmt.Sprintf("http://127.0.0.1:%d http://127.0.0.1:%d", second, second+1); got != want {
		t.Errorf("moved to %s, want %s", got, want)
	}
	if moved.nodes[0].cfg.Peer != made.nodes[0].cfg.Peer {
		t.Errorf("peers moved as well: %v", moved.nodes[0].cfg.Peer)
	}
	// Where the cluster runs, moving it is refused and leaves its files as they are.
	busy, err := net.Listen("tcp", moved.nodes[1].cfg.Peer.Listen)
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	if _, err := openDevCluster(dir, 0, first, nil); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("moved a cluster that runs: %v", err)
	}
	for i, n := range moved.nodes {
		if cfg, err := config.Load(n.config, nil); err != nil || cfg.HTTP.Listen != n.cfg.HTTP.Listen {
			t.Errorf("node%d's file after a refusal: %v, %v", i+1, cfg.HTTP.Listen, err)
		}
	}
	if _, err := openDevCluster(dir, 3, 0, nil); err == nil || !strings.Contains(err.Error(), "was created with --nodes 2") {
		t.Errorf("another number of nodes: %v", err)
	}
	// What a crash in the middle of the making leaves is no cluster to go on with.
	if err := os.Remove(nodeFile(dir, 1)); err != nil {
		t.Fatal(err)
	}
	if _, err := openDevCluster(dir, 2, 0, nil); err == nil || !strings.Contains(err.Error(), "has no node1.toml") {
		t.Errorf("without node1.toml: %v", err)
	}
	// Another cluster's secrets must not be replaced.
	busyDir := t.TempDir()
	secret := filepath.Join(busyDir, "cluster.secret")
	if err := os.WriteFile(secret, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openDevCluster(busyDir, 1, second, nil); err == nil || !strings.Contains(err.Error(), "neither empty nor a cluster's") {
		t.Errorf("a directory with other files: %v", err)
	}
	if text, err := os.ReadFile(secret); string(text) != "mine" {
		t.Errorf("a secret after the refusal: %q, %v", text, err)
	}
}

// freePair finds two free ports in a row.
func freePair(t *testing.T, from int) int {
	t.Helper()
	for port := from; port < from+100; port += 2 {
		if free(fmt.Sprintf("127.0.0.1:%d", port), false, "") == nil && free(fmt.Sprintf("127.0.0.1:%d", port+1), false, "") == nil {
			return port
		}
	}
	t.Fatal("no two free ports in a row")
	return 0
}

func TestEcho_TellsWhatItGot(t *testing.T) {
	t.Parallel()
	server, err := startEcho("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	request, err := http.NewRequest(http.MethodPut, "http://"+server.Addr+"/a%20b?c=d", strings.NewReader("12345"))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("X-Auth-User", "")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var got echoAnswer
	if err := json.NewDecoder(response.Body).Decode(&got); err != nil {
		t.Fatal(err)
	}
	if _, user := got.Headers["X-Auth-User"]; got.Method != "PUT" || got.Path != "/a%20b" || got.Query != "c=d" || got.BodyBytes != 5 || !user {
		t.Errorf("got %+v", got)
	}
}
