package membership

import (
	"slices"

	"sluice/node/config"
	"sluice/node/datadir"
)

// condition is how a member has just answered the leader.
type condition int

const (
	silent    condition = iota // it does not answer
	unhealthy                  // it is far behind, or its disk takes no entries
	stopping                   // it is healthy, but shuts down
	healthy
)

// memberHealth is what the leader knows about a member when it decides who votes.
type memberHealth struct {
	datadir.Member
	condition condition
	standby   bool // without a vote, it may get one
	stable    bool // it has finished joining, or has answered for membership.stabilization_time
	due       bool // it should lose its vote now: it has been silent for too long, or has asked for that
	spends    bool // its limiter runs, and it is neither behind nor stopping
}

// clusterHealth lists all members.
type clusterHealth []memberHealth

// voters counts the voters in this condition or a better one.
func (c clusterHealth) voters(least condition) (count int) {
	for _, m := range c {
		if m.Voter && m.condition >= least {
			count++
		}
	}
	return count
}

// find returns the first member that matches, or nil.
func (c clusterHealth) find(match func(memberHealth) bool) *memberHealth {
	if i := slices.IndexFunc(c, match); i >= 0 {
		return &c[i]
	}
	return nil
}

// survives reports whether the healthy voters can carry on after the others have gone.
func (c clusterHealth) survives(minVoters int) bool {
	return c.voters(healthy) > min(minVoters, c.voters(silent))/2
}

// nextChange returns the member whose vote should be given or taken next, or nil. Promotions come first, then the demotions of
// silent voters. So no change makes a majority harder to reach for those that follow.
//
// A stopping voter counts towards minVoters while it still answers. Stops at the same moment then end like stops in a row: if two
// of four voters stop, one gives up its vote, and the two that run are a majority.
func (c clusterHealth) nextChange(minVoters int) *memberHealth {
	// A standby need not be stable if it replaces a voter.
	needed := c.voters(healthy) < minVoters && c.find(func(m memberHealth) bool { return m.Voter && m.due }) != nil
	room := c.voters(silent) < config.MaxVoters
	promoted := c.find(func(m memberHealth) bool {
		return !m.Voter && m.standby && m.condition == healthy && (needed || m.stable && room)
	})
	if promoted != nil || !c.survives(minVoters) {
		return promoted
	}
	running := c.voters(stopping)
	demoted := c.find(func(m memberHealth) bool { return m.Voter && m.due && m.condition < stopping })
	if demoted == nil {
		demoted = c.find(func(m memberHealth) bool { return m.Voter && m.due })
		running--
	}
	if running < minVoters || running <= (c.voters(silent)-1)/2 {
		return nil
	}
	return demoted
}
