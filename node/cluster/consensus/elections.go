package consensus

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/datadir"
)

// maxPool is how many idle connections to each peer Raft's transport keeps.
const maxPool = 3

// electIfSoleVoter starts the first election at once if no other node can lead. Raft would first wait up to two heartbeat timeouts for
// a leader. It ends that wait early only if the timeout is lowered, so the timeout is raised and restored.
func (r *Raft) electIfSoleVoter(self string) error {
	servers, err := r.Servers()
	if err != nil {
		return err
	}
	voters := slices.DeleteFunc(servers, func(m datadir.Member) bool { return !m.Voter })
	if len(voters) != 1 || voters[0].ID != self {
		return nil
	}
	usual := r.raft.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	return errors.Join(r.raft.ReloadConfig(longer), r.raft.ReloadConfig(usual))
}

// RequestVote implements raft.Transport.
func (t raftTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.retryVote(func() error { return t.NetworkTransport.RequestVote(id, target, args, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t raftTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.retryVote(func() error { return t.NetworkTransport.RequestPreVote(id, target, args, resp) })
}

// retryVote repeats a request that fails quickly, until it has had a new connection. Voters accept repeated requests.
//
// A follower does not use its pooled connections, so it does not notice that a peer's restart or [Raft.setFenced] has closed them.
// Raft asks each voter once, and each closed connection would cost a whole election time-out.
func (t raftTransport) retryVote(request func() error) error {
	began := time.Now()
	for retries := 0; ; retries++ {
		if err := request(); err == nil || retries == maxPool || time.Since(began) > t.timeout {
			return err
		}
	}
}
