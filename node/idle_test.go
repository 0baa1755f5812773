package node_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/cluster/consensus"
	"sluice/node/nodetest"
)

// countedLog counts the reads and appends of all nodes.
type countedLog struct {
	consensus.LogStore
	reads, appends *atomic.Int64
}

func (l countedLog) GetLog(index uint64, entry *raft.Log) error {
	l.reads.Add(1)
	return l.LogStore.GetLog(index, entry)
}

func (l countedLog) StoreLogs(entries []*raft.Log) error {
	l.appends.Add(int64(len(entries)))
	return l.LogStore.StoreLogs(entries)
}

// An idle leader sends an entry and then its commit, and does not repeat itself. It reads the log for every such call. An entry
// needs 8 reads in a cluster of three; a leader that never rests makes more than a hundred a second.
func TestIdle_LeaderDoesNotRepeatItself_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const nodes, entries, mostReads = 3, 4, 20
	var reads, appends atomic.Int64
	nodetest.Start(t, nodes, nodetest.WithOptions(func(int) []node.Option {
		return []node.Option{node.WithLogStore(func(inner consensus.LogStore) consensus.LogStore { return countedLog{inner, &reads, &appends} })}
	}))
	// A slow commit is asked about more often, so one calm stretch is enough. The first still has entries of the start.
	var each []int64
	for len(each) < 2 || each[len(each)-1] > mostReads {
		if len(each) == 20 {
			t.Fatalf("reads of the log for each entry: %v, want at most %d", each, mostReads)
		}
		reads.Store(0)
		appends.Store(0)
		nodetest.WaitFor(t, "entries of an idle cluster", func() error {
			if n := appends.Load(); n < nodes*entries {
				return fmt.Errorf("%d appends", n)
			}
			return nil
		})
		each = append(each, reads.Load()*nodes/appends.Load())
	}
	t.Logf("reads of the log for each entry: %v", each)
}
