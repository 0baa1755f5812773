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
	r := &Raft{maxTransfer: time.Minute, end: func(err error) { ended = err }}
	busy := func() { r.noteTransfer(raft.ErrLeadershipTransferInProgress, term) }
	busy()
	r.transfers.since.Add(-int64(time.Hour)) // as if an hour had passed
	r.noteTransfer(nil, term)
	busy()
	r.transfers.since.Add(-int64(time.Hour))
	r.noteTransfer(raft.ErrNotLeader, term)
	busy()
	r.transfers.since.Add(-int64(time.Hour))
	term++ // the node leads again, and has committed nothing yet
	busy()
	if ended != nil {
		t.Fatalf("ended by transfers that ended: %v", ended)
	}
	r.transfers.since.Add(-int64(time.Hour))
	r.noteTransfer(errors.New("no answer in time"), term)
	busy()
	if !errors.Is(ended, errTransferStuck) {
		t.Errorf("a transfer for an hour: %v", ended)
	}
}
