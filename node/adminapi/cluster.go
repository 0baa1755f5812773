package adminapi

import (
	"time"

	"sluice/authapi/operator"
)

// The calls about the cluster and its members.
var (
	GetCluster       = get[ClusterStatus]("/v1/cluster", Read)
	RemoveMember     = post[RemoveNode, RemovedNode]("/v1/cluster/remove", Operate)
	PromoteMember    = post[ChangeVote, ChangedVote]("/v1/cluster/promote", Operate)
	DemoteMember     = post[ChangeVote, ChangedVote]("/v1/cluster/demote", Operate)
	MoveLeader       = post[TransferLeader, TransferredLeader]("/v1/cluster/transfer-leader", Operate)
	RotateSigningKey = post[struct{}, operator.RotatedKey]("/v1/cluster/rotate-signing-key", Operate)
)

// CallerCounts counts the customers who have sent requests in the last five minutes. With many customers, it counts a sample.
type CallerCounts struct {
	Recent  int `json:"recent"`
	Refused int `json:"refused"` // among Recent
	Ended   int `json:"ended"`   // at an agreed end, and not among Recent
}

// ClusterStatus is the answer of [GetCluster]: the cluster as one node sees it.
type ClusterStatus struct {
	Cluster     string       `json:"cluster"`
	ClusterID   string       `json:"cluster_id"`  // "" before it is formed
	AnsweredBy  string       `json:"answered_by"` // node id
	Leader      string       `json:"leader"`      // node id, "" if none is known
	Term        uint64       `json:"term"`
	CommitIndex uint64       `json:"commit_index"`
	Horizon     *time.Time   `json:"horizon"` // windows that begin before it may be opened
	Roster      RosterStatus `json:"roster"`
	Nodes       []NodeStatus `json:"nodes"`  // by id
	Leaves      []LeaveEntry `json:"leaves"` // of nodes whose shares count in windows that may be open
	Level       uint64       `json:"level"`  // what all members' versions can read (state.Level)
	// LevelRisesAt is when the leader will raise Level. It is set only once all members support a higher level.
	LevelRisesAt *time.Time `json:"level_rises_at,omitempty"`
	// Certificates is true if the nodes use certificates that the operator supplied (peer.tls_cert).
	Certificates bool `json:"certificates"`
	// Voters counts all voters, and VotersAnswering those that just answered. VotersWorking counts those that also take the
	// leader's entries and are not shutting down. Writes go on after MayFail more failures, whichever voters fail.
	Voters          int      `json:"voters"`
	VotersAnswering int      `json:"voters_answering"`
	VotersWorking   int      `json:"voters_working"`
	MayFail         int      `json:"may_fail"`
	Problems        []string `json:"problems"` // of the cluster as a whole; see also NodeStatus.Problems
	Advice          []string `json:"advice"`   // what to do, the most urgent first; includes precautions
	// Causes has one line for each thing that is wrong, the worst first. It sums up Problems and the nodes' problems, and is empty
	// only if they are.
	Causes []string `json:"causes"`
	// Warnings may need no action: brief losses, nodes whose stop would cost more than their part of a rate, and customers
	// whom the settings leave out.
	Warnings []string `json:"warnings"`
	// Outages has a code for each of the first Warnings that names a likely outage.
	Outages []string      `json:"outages"`
	Callers *CallerCounts `json:"callers,omitempty"`
	// Shortfalls lists the lost and the unreachable parts of the rates in use. Each is among Problems or, if it is brief, among
	// Warnings.
	Shortfalls []Shortfall `json:"shortfalls"`
	// IdleShares sums up Shortfalls for each configured rate.
	IdleShares []IdleShare `json:"idle_shares"`
	// LostAllowances lists the losses of the last 24 hours, the newest first. Nothing can undo them, so they are not among Problems.
	LostAllowances []LostAllowances `json:"lost_allowances"`
	// Crowding lists the customers who have no more room for buckets, debts or quotas, the largest first. Each is among Problems.
	Crowding []Crowding `json:"crowding"`
	// Webhooks lists all webhooks. Those that fail are among Problems.
	Webhooks []Webhook `json:"webhooks"`
	// Domains lists the names in the nodes' http.acme.domains.
	Domains []Domain `json:"domains"`
	// Secrets is how secrets at rest are sealed; its problems are among Problems.
	Secrets *SecretsStatus `json:"secrets,omitempty"`
}

// RosterStatus is the newest list of nodes that hold shares.
type RosterStatus struct {
	Index uint64     `json:"index"` // of its log entry, 0 for none
	From  *time.Time `json:"from"`  // it governs the windows that begin then or later; null: all
	Nodes []string   `json:"nodes"`
}

// LeaveEntry says who has the share of a node that left.
type LeaveEntry struct {
	Node     string    `json:"node"`
	Name     string    `json:"name"`
	Heir     string    `json:"heir"`
	HeirName string    `json:"heir_name"`
	LeftAt   time.Time `json:"left_at"`
}

// NodeStatus is one member.
type NodeStatus struct {
	ID            string `json:"id"`
	Name          string `json:"name"`
	PeerAddress   string `json:"peer_address"`
	GossipAddress string `json:"gossip_address"`
	// GossipTried is the address at which the answering node's gossip fails to reach the member.
	GossipTried string `json:"gossip_tried,omitempty"`
	Version     string `json:"version"`
	Role        string `json:"role"`  // "leader", "voter" or "nonvoter"
	Alive       bool   `json:"alive"` // it answered just now
	// Standby is true for a non-voter that the leader promotes by itself once it is healthy and a vote is free.
	Standby bool `json:"standby,omitempty"`
	// AppliedIndex and Lag, in log entries, are null if it did not answer.
	AppliedIndex *uint64 `json:"applied_index"`
	Lag          *uint64 `json:"lag"`
	InRoster     bool    `json:"in_roster"`
	// SettingsVersion is the version in force on the member: 0 if only its own configuration applies, null if it did not answer.
	SettingsVersion *uint64 `json:"settings_version"`
	// Level is the highest level that the member's release supports, null if it did not answer.
	Level    *uint64  `json:"level"`
	Problems []string `json:"problems"`
	// Edition is 2027. It is 0 if the member did not answer, or runs 0.15.0 without that edition.
	Edition int `json:"edition,omitempty"`
	// Allowances is the number of quotas of which the member holds units. While it does not answer, those units are in doubt.
	Allowances int64 `json:"allowances"`
}

// LostAllowances says that a node can no longer report what it has spent of its allowances. They count as spent.
type LostAllowances struct {
	Node    string       `json:"node"`
	Name    string       `json:"name"`
	At      time.Time    `json:"at"`
	Cause   string       `json:"cause"`  // "counts_lost", "removed" or "restored"
	Quotas  int64        `json:"quotas"` // of how many it held units
	Detail  string       `json:"detail"` // for people
	Prepaid *PrepaidLoss `json:"prepaid,omitempty"`
}

// PrepaidLoss is what a lost node has taken of balances.
type PrepaidLoss struct {
	Balances int64  `json:"balances"`
	Units    int64  `json:"units"`
	Detail   string `json:"detail"` // for people
}

// IdleShare is a part of a configured rate that no client can use, because it is lost or out of reach.
type IdleShare struct {
	Limits  []string  `json:"limits"` // keys of the configuration
	Percent int       `json:"percent"`
	Until   time.Time `json:"until"`
	// Returns is always false. Programs may still read the field.
	Returns bool `json:"returns_on_removal"`
}

// RemoveNode is the body of [RemoveMember].
type RemoveNode struct {
	Node  string `json:"node"`  // id or unique name
	Force bool   `json:"force"` // remove it even if the majority is lost or the hand-over fails
}

// RemovedNode is the answer to [RemoveNode].
type RemovedNode struct {
	Node string `json:"node"`
	// Heir is the node that took over the share. If it is "", the share is redistributed in later windows.
	Heir string `json:"heir"`
	// LostAllowances is the number of quotas of which the node held units that it did not return. Those units count as spent.
	LostAllowances int64 `json:"lost_allowances"`
	// Prepaid is set if some of those were balances.
	Prepaid *PrepaidLoss `json:"prepaid,omitempty"`
	// LostShares lists the parts of the rates' open windows that are now lost, if the node handed nothing over.
	LostShares []RatePart `json:"lost_shares"`
}

// ChangeVote is the body of [PromoteMember] and [DemoteMember].
type ChangeVote struct {
	Node  string `json:"node"`  // id or unique name
	Force bool   `json:"force"` // promote an unstable node, or demote even if too few voters or no majority remain
}

// ChangedVote is the answer to [ChangeVote].
type ChangedVote struct {
	Node  string `json:"node"`
	Voter bool   `json:"voter"`
}

// TransferLeader is the body of [MoveLeader].
type TransferLeader struct {
	Node string `json:"node"` // id or name; if empty, the leader chooses
}

// TransferredLeader is the answer to [TransferLeader].
type TransferredLeader struct {
	Leader string `json:"leader"`
}
