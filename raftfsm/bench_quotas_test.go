package raftfsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/limiter/quota"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// drawEntries returns the next log entries of f. In them, three nodes take turns to draw from these quotas, size of them in each entry.
func drawEntries(f *fsmtest.Fixture, numbers []int, size int, labelled bool) (entries []*raft.Log) {
	for part := range slices.Chunk(numbers, size) {
		f.Index++
		f.Now++
		node := f.Index % 3
		sync := quota.Sync{Incarnation: 1, Number: f.Index, File: node + 1, At: f.Now}
		for _, n := range part {
			id := fsmtest.Month(n)
			it := quota.Item{Quota: id, Limit: 100_000, Dates: quota.DatesOf(id, f.Now), Need: 1, Spare: 32}
			it.Rise = quota.Units{Part: it.Dates.Part, Units: 1}
			if labelled {
				it.Label = &quota.Label{Limit: it.Limit, At: f.Now}
				it.Label.Policy.Name = "month"
				it.Label.Subject.Organization, it.Label.Subject.Owner = numberedID(0), fmt.Sprint("customer-", n)
			}
			sync.Items = append(sync.Items, it)
		}
		command := state.SyncQuotas{Node: fmt.Sprint("node_", node), Sync: quota.Encode(&sync)}
		entries = append(entries, fsmtest.LogOf(f.T, f.Index, state.Envelope{ProposedAt: f.Now, Command: command}))
	}
	return entries
}

// BenchmarkDraws measures one item among 50,000 quotas.
func BenchmarkDraws(b *testing.B) {
	const quotas, itemsPerEntry = 50_000, 16
	f := fsmtest.Fresh(b)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.Horizon{Until: f.Now + 3_600_000})
	applyAll(b, f.FSM, drawEntries(f, rand.Perm(quotas), 128, true), func() int { return 1 })
	b.Run("item", func(b *testing.B) {
		entries := drawEntries(f, randomNumbers(b.N, quotas), itemsPerEntry, false)
		b.ReportAllocs()
		b.ResetTimer()
		applyAll(b, f.FSM, entries, func() int { return 1 })
	})
}

// BenchmarkReplay measures one small entry in the long batches of a restart. The cluster remembers many power cuts.
func BenchmarkReplay(b *testing.B) {
	f := fsmtest.Fresh(b)
	f.Must(state.RaiseLevel{Level: state.Level})
	for file := range uint64(32) {
		f.SpendQuota(file+1, fsmtest.Month(0), 1)
	}
	entries := drawEntries(f, randomNumbers(2*b.N, 100), 2, true)
	b.ReportAllocs()
	b.ResetTimer()
	applyAll(b, f.FSM, entries, func() int { return 256 })
}

func randomNumbers(count, below int) []int {
	numbers := make([]int, count)
	for i := range numbers {
		numbers[i] = rand.IntN(below)
	}
	return numbers
}
