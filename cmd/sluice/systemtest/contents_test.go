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

// forgetRevocation revokes a new key, and then undoes that in the database of one node. It leaves that node stopped.
func (c control) forgetRevocation(node int) request {
	c.t.Helper()
	a := register(c.t, c.urls[node-1])
	key := a.newKey(c.t, c.urls[node-1], 0, "triggers:read")
	must(c.t, c.urls[node-1], request{method: "DELETE", path: "/api/v1/api-keys/" + key.id, token: a.token, address: a.address}, http.StatusNoContent)
	c.end(syscall.SIGTERM, node)

	dir := filepath.Join(c.dir, fmt.Sprint("node", node), "state")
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
	return request{path: "/api/v1/auth/verify", key: key.secret, address: a.address}
}

// namesNode2 matches a status whose only cause is the data of node2.
const namesNode2 = `(?s)3 of 3 voters answer[^!]*! nod_\w+ \(node2\): contents: its data differs from that of a majority[^!]*$`

// A difference from before the upgrade is found without a command, and before the level rises.
func TestUpgrade_FindsDifferentContents_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	before := previousBinary(t)
	c := control{startCluster(t, options{binary: before}), t}
	revoked := c.forgetRevocation(2)
	c.startProgram(t, before, 2)
	c.waitReadyz(t, 2, readyWithin)
	must(t, c.urls[1], revoked, http.StatusOK)

	c.restart(2, 1, 3)
	eventually(t, 3*readyWithin, "the status names node2, and the level has not risen", func() error {
		stdout, stderr, err := c.command(t, 1, "cluster", "status")
		levelKept := strings.Contains(stdout, fmt.Sprintf("from %d to %d", state.Level-1, state.Level))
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
	revoked := r.forgetRevocation(2)
	r.startNode(r.t, 2)
	r.until(lookStatus, 1, namesNode2)
	must(r.t, r.urls[1], revoked, http.StatusServiceUnavailable)

	here, dir := r.values["FILE"], r.values["DIR"]
	r.values["FILE"], r.values["DIR"], r.values["NODE"] = filepath.Join(r.dir, "node2.toml"), filepath.Join(r.dir, "node2"), "node2"
	r.do("sluice export differs.jsonl", 0, "")
	r.do("sluice cluster remove NODE", 0, "")
	r.ended(2)
	r.do(`mv "$(realpath /var/lib/sluice)" /var/lib/sluice.old`, 0, "^$")
	read(r.t, filepath.Join(r.dir, "node2.old", "state", "CURRENT"))
	r.values["FILE"], r.values["DIR"] = here, dir
	r.start(2)
	must(r.t, r.urls[1], revoked, http.StatusUnauthorized)
}
