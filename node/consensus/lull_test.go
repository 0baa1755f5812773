package consensus

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// The time in these tests is synctest's: it passes only when all goroutines wait.

func TestRaftPipeline_RestsOnlyWhileAllIsSaid(t *testing.T) {
	const soon = 30 * time.Millisecond
	for name, tt := range map[string]struct {
		previous, commit  uint64
		entries           []*raft.Log
		refused           bool
		broken            error
		before, meanwhile func(*lull)
		want              time.Duration
	}{
		"all is said":            {previous: 7, commit: 7, want: maxLull},
		"a new entry":            {previous: 7, commit: 7, meanwhile: func(l *lull) { l.noteAppend(8) }, want: soon},
		"the leadership is lost": {previous: 7, commit: 7, meanwhile: func(l *lull) { l.noteRole(false) }, want: soon},
		"a hand-over begins":     {previous: 7, commit: 7, meanwhile: func(l *lull) { l.rouse() }, want: soon},
		"during a hand-over":     {previous: 7, commit: 7, before: func(l *lull) { l.rouse() }},
		"after a hand-over":      {previous: 7, commit: 7, before: func(l *lull) { l.rouse()() }, want: maxLull},
		"not committed yet":      {previous: 7, commit: 6},
		"the follower is behind": {previous: 5, commit: 7},
		"entries":                {previous: 6, commit: 7, entries: []*raft.Log{{Index: 7}}},
		"the follower refuses":   {previous: 7, commit: 7, refused: true},
		"the call fails":         {previous: 7, commit: 7, broken: io.ErrUnexpectedEOF},
	} {
		synctest.Test(t, func(t *testing.T) {
			_, leader := raft.NewInmemTransport("leader")
			address, follower := raft.NewInmemTransport("follower")
			leader.Connect(address, follower)
			inner, err := leader.AppendEntriesPipeline("follower", address)
			if err != nil {
				t.Fatal(err)
			}
			defer inner.Close()
			go func() {
				rpc := <-follower.Consumer()
				rpc.Respond(&raft.AppendEntriesResponse{Success: !tt.refused}, tt.broken)
			}()
			l := new(lull)
			l.noteRole(true)
			l.noteAppend(7)
			if tt.before != nil {
				tt.before(l)
			}
			if tt.meanwhile != nil {
				time.AfterFunc(soon, func() { tt.meanwhile(l) })
			}
			began := time.Now()
			args := &raft.AppendEntriesRequest{PrevLogEntry: tt.previous, LeaderCommitIndex: tt.commit, Entries: tt.entries}
			_, err = raftPipeline{inner, time.Second, l}.AppendEntries(args, new(raft.AppendEntriesResponse))
			if rested := time.Since(began); err != nil || rested != tt.want {
				t.Errorf("%s: rested for %v, want %v; error %v", name, rested, tt.want, err)
			}
		})
	}
}
