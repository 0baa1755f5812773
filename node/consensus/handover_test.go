package consensus

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Only a hand-over that Raft never ends ends the node.
func TestConsensus_EndsStuckHandover(t *testing.T) {
	t.Parallel()
	var ended error
	k := &Raft{maxHandover: 50 * time.Millisecond, end: func(err error) { ended = err }}
	busy := func() { k.noteHandover(raft.ErrLeadershipTransferInProgress) }
	busy()
	k.handovers.since.Add(-int64(time.Second)) // as if a second had passed
	k.noteHandover(nil)
	busy()
	k.handovers.since.Add(-int64(time.Second))
	k.noteHandover(raft.ErrNotLeader)
	busy()
	if ended != nil {
		t.Fatalf("ended by hand-overs that ended: %v", ended)
	}
	k.handovers.since.Add(-int64(time.Second))
	k.noteHandover(errors.New("no answer in time"))
	busy()
	if !errors.Is(ended, errHandoverStuck) {
		t.Errorf("a hand-over for a second: %v", ended)
	}
}
