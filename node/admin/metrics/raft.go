package metrics

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/histogram"
	"sluice/node/cluster/consensus"
)

// ofTimes reads a histogram of Raft's, empty before the cluster is formed.
func ofTimes(read func(consensus.RaftDurations) histogram.Reading) func(*scrape, *samples) {
	return func(s *scrape, out *samples) { out.histogram("", read(s.durations)) }
}

var storageMetrics = []metric{
	{"sluice_raft_voters", kindGauge, "Members of the cluster that have a vote.", ofRaft(func(k *consensus.Raft) float64 {
		servers, err := k.Servers()
		if err != nil {
			return 0
		}
		n := 0
		for _, s := range servers {
			if s.Voter {
				n++
			}
		}
		return float64(n)
	})},
	{"sluice_raft_peer_voter", kindGauge, "On the leader: whether a member has a vote.", func(s *scrape, out *samples) {
		if s.raft == nil || !s.raft.Leads() {
			return
		}
		for _, m := range s.Membership.Members() {
			votes := 0.0
			if m.Voter {
				votes = 1
			}
			out.add("", fmt.Sprintf("peer=%q", m.ID), votes)
		}
	}},
	{"sluice_raft_peer_silent_seconds", kindGauge, "On the leader: seconds for which a member has not responded to heartbeats; 0 if it responds.", func(s *scrape, out *samples) {
		if s.raft == nil || !s.raft.Leads() {
			return
		}
		servers, err := s.raft.Servers()
		if err != nil {
			return
		}
		for _, m := range servers {
			if m.ID == s.Self {
				continue
			}
			silent := 0.0
			if at, ok := s.raft.SilentSince(m.ID); ok {
				silent = time.Since(at).Seconds()
			}
			out.add("", fmt.Sprintf("peer=%q", m.ID), silent)
		}
	}},
	{"sluice_raft_log_append_duration_seconds", kindHistogram, "How long writes of entries to this node's log took, each with its fsync.", ofTimes(func(t consensus.RaftDurations) histogram.Reading { return t.Appends })},
	{"sluice_raft_apply_duration_seconds", kindHistogram, "How long the state took to apply entries, by batch.", ofTimes(func(t consensus.RaftDurations) histogram.Reading { return t.Applies })},
	{"sluice_raft_snapshot_duration_seconds", kindHistogram, "How long it took to write a snapshot.", ofTimes(func(t consensus.RaftDurations) histogram.Reading { return t.Snapshots })},
	{"sluice_raft_restore_duration_seconds", kindHistogram, "How long it took to replace the state with a snapshot.", ofTimes(func(t consensus.RaftDurations) histogram.Reading { return t.Restores })},
	{"sluice_raft_snapshot_index", kindGauge, "Index of the last entry that the newest snapshot contains; 0 for none.", ofRaft(func(k *consensus.Raft) float64 {
		return float64(k.SnapshotIndex())
	})},
	{"sluice_raft_log_bytes", kindGauge, "Size of the file of this node's log.", ofRaft(func(k *consensus.Raft) float64 {
		size, _ := k.LogSize()
		return float64(size)
	})},
	{"sluice_raft_log_free_bytes", kindGauge, "Bytes in this node's log file that are free for new entries.", ofRaft(func(k *consensus.Raft) float64 {
		_, free := k.LogSize()
		return float64(free)
	})},
	{"sluice_storage_lsm_bytes", kindGauge, "Size of the state's tables on disk. The latest changes are not in a table yet.", one(func(s *scrape) float64 { return float64(s.storage.LSMBytes) })},
	{"sluice_storage_value_log_bytes", kindGauge, "Size of the state's value log on disk.", one(func(s *scrape) float64 { return float64(s.storage.ValueLogBytes) })},
	{"sluice_storage_tables", kindGauge, "Number of tables in the state's database.", one(func(s *scrape) float64 { return float64(s.storage.Tables) })},

	{"sluice_proposals_total", kindCounter, "Writes by this node's clients, by outcome: done, refused with nothing changed, or unknown.", func(s *scrape, out *samples) {
		out.add("", `outcome="done"`, float64(s.proposals.Done))
		out.add("", `outcome="unavailable"`, float64(s.proposals.Unavailable))
		out.add("", `outcome="unknown"`, float64(s.proposals.Unknown))
	}},
	{"sluice_proposal_duration_seconds", kindHistogram, "How long clients' writes took until this node applied them or gave up.", func(s *scrape, out *samples) {
		out.histogram("", s.proposals.Took)
	}},
	{"sluice_proposals_waiting", kindGauge, "Writes by this node's clients that are in flight.", one(func(s *scrape) float64 { return float64(s.proposals.Own.Length) })},
	{"sluice_proposals_max", kindGauge, "Maximum number of writes in flight; more are refused.", one(func(s *scrape) float64 { return float64(s.proposals.Own.Max) })},
	{"sluice_raft_state", kindGauge, "This node's Raft state: 1 for the current state.", func(s *scrape, out *samples) {
		for _, state := range []raft.RaftState{raft.Follower, raft.Candidate, raft.Leader, raft.Shutdown} {
			is := s.raft != nil && s.raft.Role() == state
			out.add("", fmt.Sprintf("state=%q", stateNames[state]), flag(is))
		}
	}},
	{"sluice_gossip_health_score", kindGauge, "Gossip's estimate of how slow this node is: 0 is healthy, and each step lengthens its timeouts for other nodes.", one(func(s *scrape) float64 { return float64(s.gossip.HealthScore) })},
}

var stateNames = map[raft.RaftState]string{raft.Follower: "follower", raft.Candidate: "candidate", raft.Leader: "leader", raft.Shutdown: "shutdown"}
