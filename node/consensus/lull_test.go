package consensus

import (
	"io"
	"slices"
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

func TestLull_HeartbeatsShareTheirMoments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began := new(lull), time.Now()
		l.noteRole(true)
		for _, step := range []struct {
			what        string
			asked, sent int64 // milliseconds
			err         error
		}{
			{"the first", 120, 120, nil},
			{"the second", 230, 250, nil},
			{"a failure", 360, 500, io.EOF},
			{"the retry", 610, 610, nil},
			{"a late one", 800, 800, nil},
			{"back in step", 900, 1000, nil},
		} {
			time.Sleep(time.Duration(step.asked)*time.Millisecond - time.Since(began))
			err := l.beat("follower", 250*time.Millisecond, func() error { return step.err })
			if sent := time.Since(began).Milliseconds(); sent != step.sent || (err == nil) != (step.err == nil) {
				t.Errorf("%s: sent at %d ms, want %d; error %v", step.what, sent, step.sent, err)
			}
		}
	})
}

func TestLull_PromptsOnlyWhileItLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, began, stop := new(lull), time.Now(), make(chan struct{})
		time.AfterFunc(1100*time.Millisecond, func() { l.noteRole(true) })
		time.AfterFunc(1300*time.Millisecond, func() { l.noteAppend(8) })
		time.AfterFunc(1800*time.Millisecond, func() { l.noteRole(false) })
		time.AfterFunc(time.Minute, func() { close(stop) })
		var asked []int64
		l.prompt(250*time.Millisecond, func() { asked = append(asked, time.Since(began).Milliseconds()) }, stop)
		if want := []int64{1250, 1500, 1750}; !slices.Equal(asked, want) {
			t.Errorf("asked at %v ms, want %v", asked, want)
		}
	})
}

func TestLull_OnlyANewRoleHurriesAHeartbeat(t *testing.T) {
	for want, event := range map[time.Duration]func(*lull){
		250 * time.Millisecond: func(l *lull) { l.noteAppend(8) },
		10 * time.Millisecond:  func(l *lull) { l.noteRole(false) },
	} {
		synctest.Test(t, func(t *testing.T) {
			l, began := new(lull), time.Now()
			l.noteRole(true)
			time.AfterFunc(10*time.Millisecond, func() { event(l) })
			for range 2 {
				if err := l.beat("follower", 250*time.Millisecond, func() error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			if sent := time.Since(began); sent != want {
				t.Errorf("the second heartbeat was sent after %v, want %v", sent, want)
			}
		})
	}
}
