package usage_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// names returns n sorted names. format gets a number and the random part of a key's id.
func names(n int, format string) []state.UsageName {
	random, list := rand.New(rand.NewPCG(1, 2)), make([]state.UsageName, n)
	for i := range list {
		list[i] = fmt.Appendf(nil, format, i, random.Uint64())
	}
	return list
}

const usageName = "\x00\x09org_01matx7vgnr4hqh4sxsq8pwnb7\x00cus_%06d\x00key_01ma%06[1]d%016x"

// sendAll applies a row for each name, in commands like those of a node.
func sendAll(f *fsmtest.Fixture, list []state.UsageName, cells state.UsageCells, command func(rows []byte) state.Command) {
	for len(list) > 0 {
		w := state.UsageWriter{Rows: make([]byte, 0, state.MaxCommandSize)}
		for i := 0; i < len(list) && len(w.Rows) < 60<<10; i++ {
			w.Add(list[i], cells)
		}
		list = list[f.Must(command(w.Rows)).Count:]
	}
}

// BenchmarkRecording applies one node's batch for 300,000 keys, each of which has its own owner.
func BenchmarkRecording(b *testing.B) {
	const keys = 300_000
	counts := state.UsageCells{}.Append(5, state.UsageCounts{7})
	uses := state.UsageCells{}.AppendTally(state.UseTally{Count: 7, LastAt: 1_700_000_000_000, Address: netip.MustParseAddr("192.0.2.1")})
	run := func(name, format string, cells state.UsageCells, command func(batch uint64, rows []byte) state.Command) {
		b.Run(name, func(b *testing.B) {
			f, list := fsmtest.Fresh(b), names(keys, format)
			for batch := uint64(1); batch == 1 || b.Loop(); batch++ { // the first batch creates the pages
				sendAll(f, list, cells, func(rows []byte) state.Command { return command(batch, rows) })
			}
		})
	}
	run("uses", "key_01ma%06d%016x", uses, func(batch uint64, rows []byte) state.Command {
		return state.AddKeyUses{Run: "a", Batch: batch, Rows: rows}
	})
	for _, most := range []uint64{100_000, 1_000_000} {
		run(fmt.Sprintf("counts/max_rows=%d", most), usageName, counts, func(batch uint64, rows []byte) state.Command {
			return state.AddUsage{Run: "a", Batch: batch, Rows: rows, MaxRows: most}
		})
	}
}

// BenchmarkOneRow adds one row to a full table, as the settlement of a hold does.
func BenchmarkOneRow(b *testing.B) {
	for _, busy := range []int{1, 50_000} {
		b.Run(fmt.Sprintf("owners=%d", busy), func(b *testing.B) {
			f, list, batch := fsmtest.Fresh(b), names(50_000, usageName), uint64(1)
			cells := state.UsageCells{}.Append(5, state.UsageCounts{7})
			command := func(rows []byte) state.Command {
				return state.AddUsage{Run: "a", Batch: batch, Rows: rows, MaxRows: 100_000}
			}
			sendAll(f, list, cells, command)
			for b.Loop() {
				var w state.UsageWriter
				w.Add(list[(50+rand.IntN(busy))%len(list)], cells)
				batch++
				f.Must(command(w.Rows))
			}
		})
	}
}
