package consensus

import (
	"testing"

	"github.com/hashicorp/raft"

	"sluice/node/datadir"
)

func TestHeartbeats_OnlyLaterAnswersOfVotersConfirmTheLeader(t *testing.T) {
	t.Parallel()
	const term = 5
	servers := []datadir.Member{{ID: "leader", Voter: true}, {ID: "a", Voter: true}, {ID: "b", Voter: true}, {ID: "nonvoter"}}
	accepted := raft.AppendEntriesResponse{Term: term, Success: true}
	for name, tt := range map[string]struct {
		from     raft.ServerID
		sentIn   uint64
		answer   raft.AppendEntriesResponse
		inFlight bool // the question comes between the heartbeat and its answer
		want     bool
	}{
		"a voter":            {"a", term, accepted, false, true},
		"sent too early":     {"a", term, accepted, true, false},
		"a non-voter":        {"nonvoter", term, accepted, false, false},
		"a removed node":     {"gone", term, accepted, false, false},
		"a later leader":     {"a", term, raft.AppendEntriesResponse{Term: term + 1}, false, false},
		"an old term's call": {"a", term - 1, raft.AppendEntriesResponse{Term: term - 1, Success: true}, false, false},
	} {
		h, follower := new(heartbeats), openTransport(t)
		leader := raftTransport{NetworkTransport: openTransport(t), heartbeats: h, answered: func(raft.ServerID) {}}
		during := make(chan uint64, 1)
		go func() {
			rpc := <-follower.Consumer()
			during <- h.sent.Load()
			rpc.Respond(&tt.answer, nil)
		}()
		asked := h.sent.Load()
		var answer raft.AppendEntriesResponse
		if err := leader.AppendEntries(tt.from, follower.LocalAddr(), &raft.AppendEntriesRequest{Term: tt.sentIn}, &answer); err != nil {
			t.Fatal(err)
		}
		if tt.inFlight {
			asked = <-during
		}
		if got := h.confirm(servers, "leader", term, asked); got != tt.want {
			t.Errorf("%s: confirmed is %t", name, got)
		}
	}
}
