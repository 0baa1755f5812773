package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/node/clustertime"
	"sluice/node/config"
	"sluice/node/consensus"
	"sluice/node/datadir"
	"sluice/node/limits/rates"
	"sluice/node/logging"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

const (
	// peerUnheard is how long a peer's limiter may be silent. It sends a packet every 200 ms, or every second in large clusters.
	peerUnheard = 2 * time.Second
	// joinerUnheard is that time for a peer whose limiter was never heard. It allows a node that joins to catch up.
	joinerUnheard = 20 * time.Second
	// nearlyFull is the percentage from which a table is reported as full. The rest lasts for the next few seconds.
	nearlyFull = 90
	// balancerNotice is how long before its state is too old a node without a leader fails /readyz?noleader. The shipped load
	// balancers ask that often.
	balancerNotice = 500 * time.Millisecond
)

// Health returns the checks of /readyz, always in the same order. The node is ready if every Err is nil.
//
// A failed check takes the node out of the load balancer, so a check fails only if the node cannot decide correctly. Lesser
// problems, such as a silent peer or a full table, are reported as Degraded.
func (n *Node) Health() []authapi.HealthCheck {
	shared := n.fsm.Limiter()
	return []authapi.HealthCheck{
		n.checkCluster(),
		checkStorage(n.disks),
		n.contents.Health(),
		checkLeader(n.replica, &n.cfg),
		checkFresh(n.replica, &n.cfg.Auth),
		checkHorizon(shared.Horizon, n.opts.clock().UnixMilli(), n.strict()),
		checkRoster(shared.Rosters, n.data.NodeID),
		checkLimiter(n.limits.Limiter(), n.cfg.Limits.MaxBuckets, n.strict()),
		checkClock(n.clocks, time.Duration(n.cfg.Limits.MaxClockSkew), n.strict()),
		n.checkGossip(),
		n.rates.Health(),
		n.settings.Health(),
		n.checkConfiguration(),
		checkDoubt(n.doubt()),
	}
}

// unavailable reports whether the node refuses all requests. Wait-free.
func (n *Node) unavailable() bool {
	return n.catchingUp() || n.disks.RefusesRequests() || n.replica.Diverged()
}

// catchingUp reports whether a node that accepts an old state still waits for its first confirmation. Its stored state may be days
// old, so it uses that state only if it finds no leader.
func (n *Node) catchingUp() bool {
	return n.cluster.servesWithoutLeader && !n.replica.Freshness().Confirmed() && !n.replica.Resumed()
}

func (n *Node) checkCluster() authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "cluster", Detail: n.clusterID()}
	if n.replica.Running() == nil {
		c.Err = errors.New("not formed yet")
		if w := n.membership.Waiting(); w != "" {
			c.Err = fmt.Errorf("waiting for %s", w)
		}
	} else if n.membership.AwaitsVote() {
		c.Err = errors.New("catching up, and waiting for its vote if it is due one")
		select {
		case <-n.started: // it decides correctly without a vote, so load balancers may keep it
			c.Electing = true
		default:
		}
	}
	return c
}

func checkStorage(disks *consensus.Disks) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "storage"}
	c.Degraded, c.Err = disks.Health()
	return c
}

func checkLeader(replica *consensus.Replica, cfg *Config) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "leader", Detail: replica.LeaderID()}
	if c.Detail == "" {
		c.Err = errors.New("no leader known")
		age, known := replica.Freshness().Age(time.Now())
		c.Electing = known && age+balancerNotice <= time.Duration(cfg.Auth.MaxStaleness)
		c.Tolerated = cfg.ServesWithoutLeader()
	}
	return c
}

func checkFresh(replica *consensus.Replica, auth *config.AuthConfig) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "fresh"}
	age, known := replica.Freshness().Age(time.Now())
	if known {
		c.Detail = age.Round(time.Millisecond).String() + " old"
	}
	var err error
	switch {
	case !known:
		err = errors.New(peer.ProblemUnconfirmed)
		c.Tolerated = replica.Resumed()
	case age > time.Duration(auth.MaxStaleness):
		err = fmt.Errorf("state may be older than %s", time.Duration(auth.MaxStaleness))
	}
	if trouble := replica.Freshness().Trouble(); err != nil && trouble != nil {
		err = fmt.Errorf("%w: %w", err, peer.RootCause(trouble))
	}
	if err != nil && known && auth.OnStale == "serve" {
		c.Degraded = err.Error()
	} else {
		c.Err = err
	}
	return c
}

func checkHorizon(horizonMillis, nowMillis int64, strict bool) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "horizon"}
	switch {
	case horizonMillis == 0:
		c.Err = errors.New("no horizon yet")
	case horizonMillis <= nowMillis && strict:
		c.Err = errors.New("the horizon has passed")
	case horizonMillis <= nowMillis:
		past := time.Duration(nowMillis-horizonMillis) * time.Millisecond
		c.Degraded = fmt.Sprintf("passed %s ago: this node goes on with its base shares, and limits may be exceeded by them", past)
	}
	return c
}

func checkRoster(rosters []state.Roster, self string) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "roster"}
	switch {
	case len(rosters) == 0:
		c.Err = errors.New("no roster yet")
	case !slices.Contains(rosters[len(rosters)-1].Nodes, self):
		c.Err = errors.New("this node is not in the roster")
	}
	return c
}

func checkLimiter(lim *limiter.Limiter, maxBuckets int, strict bool) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "limiter"}
	if lim == nil {
		c.Err = errors.New(peer.ProblemNotOpen)
		return c
	}
	stats := lim.Stats()
	if stats.MarkFailing {
		c.Err = errors.New("its mark cannot be written")
		return c
	}
	if stats.Leaving {
		c.Err = errors.New("this node leaves the cluster")
		return c
	}
	if lim.StandIns().Away() {
		c.Err = errors.New("a stand-in has this node's shares")
		return c
	}
	if stats.Held {
		c.Err = errors.New("the clock has moved on or jumped, and its mark is being written")
		return c
	}
	if stats.GoneUntilMillis != 0 {
		c.Err = fmt.Errorf("this node's clock was ahead, and limits were counted there: it decides again at %s", time.UnixMilli(stats.GoneUntilMillis).UTC().Format(time.RFC3339))
		return c
	}
	c.Degraded = limiterTrouble(&stats, maxBuckets, strict)
	return c
}

// limiterTrouble describes problems that need attention but do not stop decisions.
func limiterTrouble(s *limiter.Stats, maxBuckets int, strict bool) string {
	var trouble []string
	// The count never falls. If the operator has allowed an excess, one partition would be a problem until all nodes restart.
	if strict && s.Audit.Overadmitted > 0 {
		trouble = append(trouble, fmt.Sprintf("%d units were admitted beyond limits", s.Audit.Overadmitted))
	}
	if s.OverflowCells > 0 {
		trouble = append(trouble, fmt.Sprintf("no room for some buckets (%d live, limits.max_buckets is %d): they share %d cells", s.Buckets, maxBuckets, s.OverflowCells))
	}
	if s.Records > 0 && int64(s.RecordsUsed)*100 >= int64(s.Records)*nearlyFull {
		trouble = append(trouble, fmt.Sprintf("%d of %d records are in use: what finds none is lost at a restart", s.RecordsUsed, s.Records))
	}
	return strings.Join(trouble, "; ")
}

func checkClock(clocks *clustertime.Peers, maxSkew time.Duration, strict bool) authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "clock"}
	skew, peers := clocks.Skew()
	if peers == 0 || skew.Abs() <= maxSkew {
		return c
	}
	off := fmt.Sprintf("clock is %s off the cluster's", skew.Round(time.Millisecond))
	if strict {
		c.Err = errors.New(off)
	} else {
		c.Degraded = off
	}
	return c
}

// checkGossip reports silent peers. Without gossip the shares stay correct, but move less between nodes. The check
// fails only if this node then has nothing to spend, while another node can still spend.
func (n *Node) checkGossip() authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "gossip"}
	silent, all := n.unheard()
	switch text := "nothing heard from " + strings.Join(silent, ", "); {
	case all && n.rates.StepsAside():
		c.Err = errors.New(text + ", and this node lacks its share of some rates")
	case len(silent) > 0:
		c.Degraded = text
	}
	return c
}

// unheard describes each member whose gossip does not arrive. The result all is true if this node has peers and hears none of them.
func (n *Node) unheard() (silent []string, all bool) {
	lim := n.limits.Limiter()
	if lim == nil {
		return nil, false
	}
	members, heard := n.membership.Members(), false
	for _, p := range lim.Peers() {
		// A node that was removed stays in rosters that govern windows still open.
		member := slices.ContainsFunc(members, func(m datadir.Member) bool { return m.ID == p.Node })
		// An initial member is in the roster before its limiter runs. So is a node that joins a leader of 0.5.0. Gossip sees it already.
		// A link that has been cut from the start looks the same, because other members vouch for the peer.
		joins := p.Incarnation == 0 && n.gossip.IsAlive(p.Node) && p.Unheard <= joinerUnheard
		if member && !joins && p.Unheard > peerUnheard {
			silent = append(silent, fmt.Sprintf("%s for %s", p.Node, p.Unheard.Round(time.Second)))
		} else if member {
			heard = true
		}
	}
	return silent, len(silent) > 0 && !heard
}

// problems says what keeps the node from being ready, and what is degraded, a line each.
func (n *Node) problems() []string {
	var list []string
	for _, c := range n.Health() {
		text := c.Degraded
		if c.Err != nil {
			text = c.Err.Error()
		}
		// A loss belongs to the whole cluster, so the status lists it once, and not for each node.
		if text != "" && c.Name != rates.Check && c.Name != doubtCheck && len(list) < peer.MaxHelloProblems {
			list = append(list, c.Name+": "+logging.Clip(text, 200))
		}
	}
	if n.draining.Load() {
		list = append(list, peer.ProblemStopping)
	}
	return list
}

// healthError joins what keeps the node from being ready, nil if nothing does.
func (n *Node) healthError() error {
	var problems []string
	for _, c := range n.Health() {
		if c.Err != nil {
			problems = append(problems, c.Name+": "+c.Err.Error())
		}
	}
	if n.draining.Load() {
		problems = append(problems, "draining")
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, "; "))
}
