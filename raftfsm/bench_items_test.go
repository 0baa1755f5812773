package raftfsm_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

const (
	manyKeys     = 300_000
	itemsPerPass = manyKeys / 3
)

// numberedID returns a key's id in the form of a ULID. Like real ids, it sorts by age and ends with random digits.
func numberedID(i int) string {
	hash := numberedHash(-i)
	id := fmt.Appendf(nil, "key_%010d", i)
	for _, b := range hash[:16] {
		id = append(id, "0123456789abcdefghjkmnpqrstvwxyz"[b%32])
	}
	return string(id)
}

// encodeItems returns the encoded commands that hold the items with these numbers, size of them in each.
func encodeItems(f *fsmtest.Fixture, numbers []int, size int, command func(numbers []int) state.Command) (commands [][]byte) {
	for part := range slices.Chunk(numbers, size) {
		f.Now++
		hash := numberedHash(int(f.Now))
		commands = append(commands, fsmtest.LogOf(f.T, 0, state.Envelope{RequestID: [16]byte(hash[:16]), ProposedAt: f.Now, Command: command(part)}).Data)
	}
	return commands
}

func encodeImport(f *fsmtest.Fixture, numbers []int) [][]byte {
	return encodeItems(f, numbers, 250, func(numbers []int) state.Command {
		var c state.ImportAccounts
		for _, i := range numbers {
			key, hash := fsmtest.NewKey(numberedID(i), "org_ada", f.Now, "events:read"), numberedHash(i)
			key.Name, key.Hash, key.Prefix = fmt.Sprint("customer ", i), hash[:], fmt.Sprintf("sk_live_%x", hash[:2])
			c.Rows = append(c.Rows, state.ImportRow{Key: &key})
		}
		return c
	})
}

func encodeUses(f *fsmtest.Fixture, numbers []int) [][]byte {
	return encodeItems(f, numbers, 500, func(numbers []int) state.Command {
		var c state.RecordKeyUse
		for _, i := range numbers {
			c.Keys = append(c.Keys, state.KeyUses{KeyID: numberedID(i), At: f.Now, IP: fmt.Sprintf("198.51.%d.%d", i>>8&255, i&255), Count: 3})
		}
		return c
	})
}

// applyItems applies each command in its own transaction, and checks that they changed this many items together.
func applyItems(f *fsmtest.Fixture, commands [][]byte, want int) {
	got := 0
	for _, data := range commands {
		f.Index++
		answer := f.FSM.Apply(&raft.Log{Index: f.Index, Term: 1, Type: raft.LogCommand, Data: data})
		result, ok := answer.(state.Result)
		if !ok {
			f.T.Fatal(answer)
		}
		got += result.Count
	}
	if got != want {
		f.T.Fatalf("%d items were applied, want %d", got, want)
	}
}

// everyThird returns the numbers of a third of the keys in ascending order, beginning with first.
func everyThird(first int) (numbers []int) {
	for i := first; i < manyKeys; i += 3 {
		numbers = append(numbers, i)
	}
	return numbers
}

func shuffled(numbers []int) []int {
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(numbers), func(i, j int) { numbers[i], numbers[j] = numbers[j], numbers[i] })
	return numbers
}

func numbersFrom(first, n int) (numbers []int) {
	for i := range n {
		numbers = append(numbers, first+i)
	}
	return numbers
}

func processorTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func closeState(f *fsmtest.Fixture) {
	if err := f.FSM.Close(); err != nil {
		f.T.Fatal(err)
	}
}

// BenchmarkManyKeys measures commands with hundreds of small items, and reads of uncached keys, in a state with 300,000 keys.
// Two thirds of the keys have a record of their use. One operation handles 100,000 items in a newly opened copy of that state.
// cpu-ns/item includes the garbage collector, Badger's background work, and writing the last memtable into a table.
func BenchmarkManyKeys(b *testing.B) {
	prepared := filepath.Join(b.TempDir(), "state")
	f := fsmtest.Open(b, prepared)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Register("ada")
	applyItems(f, encodeImport(f, numbersFrom(0, manyKeys)), manyKeys)
	applyItems(f, encodeUses(f, shuffled(append(everyThird(0), everyThird(1)...))), 2*itemsPerPass)
	closeState(f)

	measure := func(name string, pass func(*fsmtest.Fixture)) {
		b.Run(name, func(b *testing.B) {
			var spent time.Duration
			for b.Loop() {
				b.StopTimer()
				dir := b.TempDir()
				if err := os.CopyFS(dir, os.DirFS(prepared)); err != nil {
					b.Fatal(err)
				}
				f := fsmtest.Open(b, dir)
				f.FSM.AwaitIndex(b)
				b.StartTimer()
				before := processorTime(b)
				pass(f)
				closeState(f)
				spent += processorTime(b) - before
			}
			b.ReportMetric(float64(spent.Nanoseconds())/float64(b.N*itemsPerPass), "cpu-ns/item")
		})
	}
	apply := func(name string, commands [][]byte) {
		measure(name, func(f *fsmtest.Fixture) { applyItems(f, commands, itemsPerPass) })
	}
	apply("import", encodeImport(f, numbersFrom(manyKeys, itemsPerPass)))
	apply("update/random", encodeUses(f, shuffled(everyThird(0))))
	apply("update/sorted", encodeUses(f, everyThird(0)))
	apply("create/random", encodeUses(f, shuffled(everyThird(2))))
	apply("create/sorted", encodeUses(f, everyThird(2)))

	var hashes [][32]byte
	for _, i := range shuffled(everyThird(0)) {
		hashes = append(hashes, numberedHash(i))
	}
	read := func(f *fsmtest.Fixture) {
		for _, hash := range hashes {
			if auth, err := f.View.KeyAuth(hash); err != nil || auth == nil {
				f.T.Fatal(auth, err)
			}
		}
	}
	measure("read/indexed", read)
	measure("read/unindexed", func(f *fsmtest.Fixture) {
		f.FSM.Unindex()
		read(f)
	})
}
