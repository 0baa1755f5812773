package raftfsm

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"sluice/raftfsm/record"
)

func TestAscend_VisitsOnlyTheNewestVersions(t *testing.T) {
	t.Parallel()
	db, err := badger.Open(badger.DefaultOptions("").WithInMemory(true).WithMemTableSize(memtableSize).WithLogger(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	write := func(changes map[string][]byte) {
		if err := commit(db, changes, record.Applied{}); err != nil {
			t.Fatal(err)
		}
	}
	for version := range 3 * maxSkipped {
		value := []byte(strconv.Itoa(version))
		write(map[string][]byte{"pa": value, "pa\x00": value, "pb": value, "pc": value, "q": value})
		write(map[string][]byte{"pb": nil})
		txn := db.NewTransaction(false)
		if version%2 == 1 {
			write(map[string][]byte{"pa\x00": nil, "pd": nil}) // too late for txn
		}
		var got string
		err := stored{txn: txn}.Ascend([]byte("p"), nil, func(key, value []byte) (bool, error) {
			got += fmt.Sprintf("%s=%s ", key, value)
			return true, nil
		})
		txn.Discard()
		if want := fmt.Sprintf("pa=%d pa\x00=%[1]d pc=%[1]d ", version); got != want || err != nil {
			t.Fatalf("got %q and %v, want %q", got, err, want)
		}
	}
}
