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
		before, meanwhile func(*idlePacer)
		want              time.Duration
	}{
		"all is said":            {previous: 7, commit: 7, want: maxRest},
		"a new entry":            {previous: 7, commit: 7, meanwhile: func(p *idlePacer) { p.noteAppend(8) }, want: soon},
		"the leadership is lost": {previous: 7, commit: 7, meanwhile: func(p *idlePacer) { p.noteRole(false) }, want: soon},
		"a transfer begins":      {previous: 7, commit: 7, meanwhile: func(p *idlePacer) { p.keepAwake() }, want: soon},
		"during a transfer":      {previous: 7, commit: 7, before: func(p *idlePacer) { p.keepAwake() }},
		"after a transfer":       {previous: 7, commit: 7, before: func(p *idlePacer) { p.keepAwake()() }, want: maxRest},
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
			p := new(idlePacer)
			p.noteRole(true)
			p.noteAppend(7)
			if tt.before != nil {
				tt.before(p)
			}
			if tt.meanwhile != nil {
				time.AfterFunc(soon, func() { tt.meanwhile(p) })
			}
			began := time.Now()
			args := &raft.AppendEntriesRequest{PrevLogEntry: tt.previous, LeaderCommitIndex: tt.commit, Entries: tt.entries}
			pipeline := &raftPipeline{AppendPipeline: inner, timeout: time.Second, pacer: p}
			_, err = pipeline.AppendEntries(args, new(raft.AppendEntriesResponse))
			if rested := time.Since(began); err != nil || rested != tt.want {
				t.Errorf("%s: rested for %v, want %v; error %v", name, rested, tt.want, err)
			}
		})
	}
}
