package consensus

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Only a transfer that Raft never ends ends the node.
func TestConsensus_EndsStuckTransfer(t *testing.T) {
	t.Parallel()
	var ended error
	term := uint64(1)
	k := &Raft{maxTransfer: 50 * time.Millisecond, end: func(err error) { ended = err }}
	busy := func() { k.noteTransfer(raft.ErrLeadershipTransferInProgress, term) }
	busy()
	k.transfers.since.Add(-int64(time.Second)) // as if a second had passed
	k.noteTransfer(nil, term)
	busy()
	k.transfers.since.Add(-int64(time.Second))
	k.noteTransfer(raft.ErrNotLeader, term)
	busy()
	k.transfers.since.Add(-int64(time.Second))
	term++ // the node leads again, and has committed nothing yet
	busy()
	if ended != nil {
		t.Fatalf("ended by transfers that ended: %v", ended)
	}
	k.transfers.since.Add(-int64(time.Second))
	k.noteTransfer(errors.New("no answer in time"), term)
	busy()
	if !errors.Is(ended, errTransferStuck) {
		t.Errorf("a transfer for a second: %v", ended)
	}
}
