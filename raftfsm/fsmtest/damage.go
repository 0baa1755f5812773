package fsmtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"sluice/raftfsm/state"
)

// ForgetRevocation undoes a key's revocation in the data directory of a stopped node.
func ForgetRevocation(t testing.TB, dataDir, keyID string) {
	t.Helper()
	dir := filepath.Join(dataDir, "state")
	name, err := os.ReadFile(filepath.Join(dir, "CURRENT"))
	if err != nil {
		t.Fatal(err)
	}
	current := strings.TrimSpace(string(name))
	db, err := badger.Open(badger.DefaultOptions(filepath.Join(dir, current)).WithLogger(nil).WithMemTableSize(16 << 20))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	err = db.Update(func(txn *badger.Txn) error {
		item, err := txn.Get([]byte("k" + keyID))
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
		t.Fatal(err)
	}
}
