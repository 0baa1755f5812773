package systemtest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"sluice/limiter/longtest"
	"sluice/raftfsm/state"
)

// forgetRevocation undoes a key's revocation in the data directory of a stopped node.
func (c control) forgetRevocation(dataDir string, key apiKey) {
	c.t.Helper()
	dir := filepath.Join(dataDir, "state")
	current := strings.TrimSpace(string(read(c.t, filepath.Join(dir, "CURRENT"))))
	db, err := badger.Open(badger.DefaultOptions(filepath.Join(dir, current)).WithLogger(nil).WithMemTableSize(16 << 20))
	if err != nil {
		c.t.Fatal(err)
	}
	defer db.Close()
	err = db.Update(func(txn *badger.Txn) error {
		item, err := txn.Get([]byte("k" + key.id))
		if err != nil {
			return err
		}
		var record state.APIKey
		if err := item.Value(func(value []byte) error { return state.Unmarshal(value, &record) }); err != nil {
			return err
		}
		record.RevokedAt = 0
		value, err := state.Marshal(record)
		if err != nil {
			return err
		}
		return txn.Set(item.KeyCopy(nil), value)
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// namesNode2 matches a status whose only cause is the data of node2.
const namesNode2 = `(?s)3 of 3 voters answer[^!]*! nod_\w+ \(node2\): contents: its data differs from that of a majority[^!]*$`

// A difference from before the upgrade is found without a command, and before the level rises.
func TestUpgrade_FindsDifferentContents_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := control{startCluster(t, options{binary: before}), t}
	a := register(t, c.urls[1])
	key := a.newKey(t, c.urls[1], 0, "triggers:read")
	must(t, c.urls[1], request{method: "DELETE", path: "/api/v1/api-keys/" + key.id, token: a.token, address: a.address}, http.StatusNoContent)
	revoked := request{path: "/api/v1/auth/verify", key: key.secret, address: a.address}
	c.end(syscall.SIGTERM, 2)
	c.forgetRevocation(filepath.Join(c.dir, "node2"), key)
	c.startProgram(t, before, 2)
	c.waitReadyz(t, 2, readyWithin)
	must(t, c.urls[1], revoked, http.StatusOK)

	c.restart(2, 1, 3)
	eventually(t, 3*readyWithin, "the status names node2, and the level has not risen", func() error {
		stdout, stderr, err := c.command(t, 1, "cluster", "status")
		levelKept := showsPreviousLevel(t, stdout, "upgrade: the level rises")
		if err == nil || !levelKept || !regexp.MustCompile(namesNode2).MatchString(stdout) {
			return fmt.Errorf("%v: %s%s", err, stdout, stderr)
		}
		return nil
	})
	must(t, c.urls[1], revoked, http.StatusServiceUnavailable)
	must(t, c.urls[0], revoked, http.StatusUnauthorized)
	register(t, c.urls[2])
}

// contents lets node2 differ, and cures it.
func (r *runbook) contents() {
	key := r.newKey()
	r.run(2, "key", "revoke", key.id)
	revoked := request{path: "/orders", key: key.secret}
	r.end(syscall.SIGTERM, 2)
	r.forgetRevocation(filepath.Join(r.folder(2), "data"), key)
	r.startNode(r.t, 2)
	r.until(lookStatus, 1, namesNode2)
	must(r.t, r.urls[1], revoked, http.StatusServiceUnavailable)

	r.values["NODE"] = "node2"
	r.on(2).do("sluice export differs.jsonl", 0, "")
	r.on(2).do("sluice cluster remove NODE", 0, "")
	r.ended(2)
	r.on(2).do(moveDataAside, 0, "^$")
	if kept, err := filepath.Glob(filepath.Join(r.folder(2), "data.*", "state", "CURRENT")); err != nil || len(kept) != 1 {
		r.t.Errorf("want the old state beside the data directory, got %q, %v", kept, err)
	}
	r.start(2)
	must(r.t, r.urls[1], revoked, http.StatusUnauthorized)
}
