package consensus_test

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/node/cluster/consensus"
	"sluice/node/datadir"
)

// An older snapshot replaces a damaged one only if the log has all entries between them.
func TestSnapshots_Prepare(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		first, last, applied uint64
		want                 error
		left                 []uint64
	}{
		"the log begins after the older one":  {first: 11, last: 20, left: []uint64{10}},
		"the log lacks one entry":             {first: 12, last: 25, want: datadir.ErrDamaged, left: []uint64{20, 10}},
		"the log ends before the damaged one": {first: 1, last: 19, want: datadir.ErrDamaged, left: []uint64{20, 10}},
		"the state needs no snapshot":         {first: 21, last: 25, applied: 20, left: []uint64{20, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir, quiet := t.TempDir(), slog.New(slog.DiscardHandler)
			log, err := consensus.OpenLogStore(dir, quiet, nil, nil)
			must(err)
			defer log.Close()
			for index := test.first; index <= test.last; index++ {
				must(log.StoreLog(&raft.Log{Index: index, Term: 1}))
			}
			snaps, err := consensus.OpenSnapshots(dir, quiet)
			must(err)
			_, transport := raft.NewInmemTransport("")
			var sink raft.SnapshotSink
			for _, index := range []uint64{10, 20} {
				sink, err = snaps.Create(1, index, 1, raft.Configuration{Servers: []raft.Server{{ID: "a"}}}, 1, transport)
				must(err)
				must(sink.Close())
			}
			must(os.WriteFile(filepath.Join(dir, "snapshots", sink.ID(), "state.bin"), []byte("damage"), 0o600))

			got := snaps.Prepare(log, test.applied, nil)
			list, err := snaps.List()
			must(err)
			var left []uint64
			for _, meta := range list {
				left = append(left, meta.Index)
			}
			if !errors.Is(got, test.want) || !slices.Equal(left, test.left) {
				t.Errorf("got %v and the snapshots %v, want %v and %v", got, left, test.want, test.left)
			}
		})
	}
}
