package consensus

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// cuttableStream remembers the connections that it has dialled.
type cuttableStream struct {
	net.Listener
	dialled chan net.Conn
}

func (s cuttableStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", string(address), timeout)
	if err == nil {
		s.dialled <- conn
	}
	return conn, err
}

func TestRaftTransport_VotesPassClosedConnections(t *testing.T) {
	t.Parallel()
	for name, ask := range map[string]func(raftTransport, raft.ServerAddress) error{
		"vote": func(trans raftTransport, to raft.ServerAddress) error {
			return trans.RequestVote("v", to, new(raft.RequestVoteRequest), new(raft.RequestVoteResponse))
		},
		"pre-vote": func(trans raftTransport, to raft.ServerAddress) error {
			return trans.RequestPreVote("v", to, new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse))
		},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			voter, stream := openTransport(t), cuttableStream{listener, make(chan net.Conn, maxPool)}
			candidate := raftTransport{timeout: 10 * time.Second, NetworkTransport: raft.NewNetworkTransport(stream, maxPool, 10*time.Second, io.Discard)}
			defer candidate.Close()
			// The first calls overlap, so they fill the pool. Then all their connections are closed.
			for _, calls := range []int{maxPool, 1} {
				results := make(chan error, calls)
				var asking sync.WaitGroup
				var received []raft.RPC
				for range calls {
					asking.Go(func() { results <- ask(candidate, voter.LocalAddr()) })
					select {
					case rpc := <-voter.Consumer():
						received = append(received, rpc)
					case err := <-results:
						t.Fatalf("the request did not reach the voter: %v", err)
					}
				}
				for _, rpc := range received {
					rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
				}
				asking.Wait()
				for range calls {
					if err := <-results; err != nil {
						t.Error(err)
					}
					(<-stream.dialled).Close()
				}
			}
		})
	}
}
