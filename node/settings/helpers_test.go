package settings

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/oklog/ulid/v2"

	"sluice/node/config"
	"sluice/node/secret"
)

func newNodeID() string { return secret.NodeIDPrefix + strings.ToLower(ulid.Make().String()) }

func discard() *slog.Logger { return slog.New(slog.DiscardHandler) }

// liveBase is a node's own configuration, read from a file.
func liveBase(t *testing.T, more string) config.Config {
	t.Helper()
	path := write(t, minimal+more)
	c, err := config.Load(path, append(secretVariables(), "SLUICE_LIMITS__USER__LIMIT=70"))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

const liveFile = `
[limits.anonymous]
limit = 7
algorithm = "fixed_window"

[plans.gold]
limit = 500

[[limits.policies]]
name = "day"
by = ["organization"]
plans = ["gold"]
limit = 900
window = "24h"

[[routes]]
path = "/api/v1/things"
rules = [{ methods = ["GET"], scopes = ["events:read"] }]
`

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// minimal is the least that is valid, the secrets aside.
const minimal = `initial_members = ["127.0.0.1:7100"]
peer.listen = "127.0.0.1:7100"
`

func secretVariables() []string {
	return []string{"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New(), "PATH=/bin"}
}
