package config

import (
	"time"

	"sluice/node/base/tomlfile"
)

// MembershipConfig says who votes, and when the leader removes a member by itself.
type MembershipConfig struct {
	Voter             bool              `toml:"voter"`               // false: a node that joins listens and limits, without a vote
	MinVoters         int               `toml:"min_voters"`          // only an operator with --force can go below it
	StabilizationTime tomlfile.Duration `toml:"stabilization_time"`  // for how long a node that joined answers before it votes
	DeadServerCleanup tomlfile.Duration `toml:"dead_server_cleanup"` // after how long a dead member is removed; 0: never
}

var defaultMembership = MembershipConfig{
	Voter: true, MinVoters: 3, StabilizationTime: tomlfile.Duration(10 * time.Second),
	// This is longer than a weekend, so that a machine that comes back on Monday is still a member.
	DeadServerCleanup: tomlfile.Duration(72 * time.Hour),
}

// MaxVoters bounds the voters of the Raft configuration, which rides in every one of its entries and snapshots.
const MaxVoters = 7

// MaxServers bounds the members of a cluster, with or without a vote.
const MaxServers = 27

func (v *validator) membership() {
	m := v.c.Membership
	if !m.Voter && len(v.c.Join) == 0 {
		v.fail("membership.voter", "applies only to nodes that join, and join is empty: initial members vote")
	}
	v.count("membership.min_voters", int64(m.MinVoters), 1, MaxVoters)
	v.between("membership.stabilization_time", m.StabilizationTime, 0, tomlfile.Duration(time.Hour))
	v.between("membership.dead_server_cleanup", m.DeadServerCleanup, 0, 366*day)
	if m.DeadServerCleanup != 0 && m.DeadServerCleanup < v.c.Limits.DeadAfter {
		v.fail("membership.dead_server_cleanup", "%s is shorter than %s, which is %s; \"0s\" turns it off", m.DeadServerCleanup, v.also("limits.dead_after"), v.c.Limits.DeadAfter)
	}
}
