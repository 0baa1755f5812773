package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/node/base/logging"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/node/limits/rates"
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
func (n *Node) Health() []replica.HealthCheck {
	checks := n.checks()
	list := make([]replica.HealthCheck, len(checks))
	for i, c := range checks {
		list[i] = c.HealthCheck
	}
	return list
}

// check is a health check, with the facts that other nodes decide by.
type check struct {
	replica.HealthCheck
	code  problem.Code // of its problem; "" means the check's name
	nodes []string     // the ids of the peers that its problem is about
}

func plain(c replica.HealthCheck) check { return check{HealthCheck: c} }

func failed(name string, code problem.Code, text string) check {
	return check{HealthCheck: replica.HealthCheck{Name: name, Err: errors.New(text)}, code: code}
}

// problem returns what the check has found. ok is false if nothing is wrong.
func (c check) problem() (p problem.Problem, ok bool) {
	text := c.Degraded
	if c.Err != nil {
		text = c.Err.Error()
	}
	if text == "" {
		return p, false
	}
	return problem.Problem{Code: cmp.Or(c.code, problem.Code(c.Name)), Text: c.Name + ": " + logging.Clip(text, 200), Nodes: c.nodes}, true
}

func (n *Node) checks() []check {
	shared := n.fsm.Limiter()
	list := []check{
		plain(n.checkCluster()),
		checkStorage(n.disks, n.noneWrites.Load()),
		plain(n.contents.Health()),
		plain(checkLeader(n.replica, &n.cfg)),
		checkFresh(n.replica, &n.cfg.Auth),
		plain(checkHorizon(shared.Horizon, n.opts.clock().UnixMilli(), n.strict())),
		plain(checkRoster(shared.Rosters, n.data.NodeID)),
		n.checkLimiter(),
		plain(checkClock(n.clocks, time.Duration(n.cfg.Limits.MaxClockSkew), n.strict())),
		n.checkGossip(),
		plain(n.rates.Health()),
		plain(n.settings.Health()),
		plain(n.checkConfiguration()),
		plain(checkDoubt(n.doubt())),
	}
	if n.awaitsKeys() {
		list = append(list, failed("issuers", problem.Issuers, "waiting briefly for the keys of other issuers"))
	}
	return list
}

// unavailable reports whether the node refuses all requests. Wait-free.
func (n *Node) unavailable() bool {
	return n.catchingUp() || n.disks.RefusesRequests() || n.replica.Diverged() || n.replica.Rebuilding() || n.settings.Refuses()
}

// refusesCredentials reports whether every request with a credential gets a 503.
func (n *Node) refusesCredentials() bool {
	return n.unavailable() || (n.cfg.Auth.OnStale != "serve" && !n.replica.Freshness().Fresh())
}

// catchingUp reports whether a node that accepts an old state still waits for its first confirmation. Its stored state may be days
// old, so it uses that state only while it reaches no leader.
func (n *Node) catchingUp() bool {
	return n.cluster.servesWithoutLeader && !n.replica.Freshness().Confirmed() && !n.replica.Resumed()
}

func (n *Node) checkCluster() replica.HealthCheck {
	c := replica.HealthCheck{Name: "cluster", Detail: n.clusterID()}
	if n.replica.Running() == nil {
		c.Err = errors.New("not formed yet")
		if w := n.membership.Waiting(); w != "" {
			c.Err = fmt.Errorf("waiting for %s", w)
		}
	} else if err := n.membership.FloorError(); err != nil {
		c.Err = err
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

// checkStorage checks the disks. noneWrites is what watchFullDisks has found.
func checkStorage(disks *consensus.Disks, noneWrites bool) check {
	found, fails := disks.Health()
	if fails {
		c := failed("storage", found.Code, found.Text)
		c.Tolerated = noneWrites && disks.Full()
		return c
	}
	return check{HealthCheck: replica.HealthCheck{Name: "storage", Degraded: found.Text}, code: found.Code}
}

// watchFullDisks keeps n.noneWrites current until ctx ends. It is for a node that serves without a leader.
//
// Equal logs fill equal disks at the same time. If no member can write, none has a newer state, and load balancers must use the
// nodes anyway. If any member can, this node may be missing revocations, so it stays unready.
func (n *Node) watchFullDisks(ctx context.Context) {
	for {
		n.noneWrites.Store(n.disks.Full() && !n.membership.ReachesWriter(ctx))
		if !tick.Wait(ctx, balancerNotice) {
			return
		}
	}
}

func checkLeader(own *consensus.Replica, cfg *config.Config) replica.HealthCheck {
	c := replica.HealthCheck{Name: "leader", Detail: own.LeaderID()}
	if c.Detail == "" {
		c.Err = errors.New("no leader known")
		age, known := own.Freshness().Age(time.Now())
		c.Electing = known && age+balancerNotice <= time.Duration(cfg.Auth.MaxStaleness)
		c.Tolerated = cfg.ServesWithoutLeader()
	}
	return c
}

func checkFresh(own *consensus.Replica, auth *config.AuthConfig) check {
	c := plain(replica.HealthCheck{Name: "fresh"})
	age, known := own.Freshness().Age(time.Now())
	if known {
		c.Detail = age.Round(time.Millisecond).String() + " old"
	}
	var err error
	switch {
	case !known:
		err = errors.New("state never confirmed by a leader")
		c.code = problem.Unconfirmed
		c.Tolerated = own.Resumed()
	case age > time.Duration(auth.MaxStaleness):
		err = fmt.Errorf("state may be older than %s", time.Duration(auth.MaxStaleness))
	}
	if trouble := own.Freshness().Trouble(); err != nil && trouble != nil {
		err = fmt.Errorf("%w: %w", err, peer.RootCause(trouble))
	}
	if err != nil && known && auth.OnStale == "serve" {
		c.Degraded = err.Error()
	} else {
		c.Err = err
	}
	return c
}

func checkHorizon(horizonMillis, nowMillis int64, strict bool) replica.HealthCheck {
	c := replica.HealthCheck{Name: "horizon"}
	switch {
	case horizonMillis == 0:
		c.Err = errors.New("no horizon yet")
	case horizonMillis <= nowMillis && strict:
		c.Err = errors.New("the horizon has passed")
	case horizonMillis <= nowMillis:
		past := time.Duration(nowMillis-horizonMillis) * time.Millisecond
		c.Degraded = fmt.Sprintf("passed %s ago: this node continues with its base shares, and limits may be exceeded by them", past)
	}
	return c
}

func checkRoster(rosters []state.Roster, self string) replica.HealthCheck {
	c := replica.HealthCheck{Name: "roster"}
	switch {
	case len(rosters) == 0:
		c.Err = errors.New("no roster yet")
	case !slices.Contains(rosters[len(rosters)-1].Nodes, self):
		c.Err = errors.New("this node is not in the roster")
	}
	return c
}

func (n *Node) checkLimiter() check {
	lim := n.limits.Limiter()
	if lim == nil {
		return failed("limiter", problem.Starting, "not open yet")
	}
	stats := lim.Stats()
	return checkOpenLimiter(&stats, lim.StandIns().Away(), n.cfg.Limits.MaxBuckets, n.strict())
}

// checkOpenLimiter checks a limiter that runs. away means that a stand-in has its shares.
func checkOpenLimiter(stats *limiter.Stats, away bool, maxBuckets int, strict bool) check {
	switch {
	case stats.MarkFailing:
		return failed("limiter", problem.MarkFailing, "its mark cannot be written")
	case stats.Leaving:
		return failed("limiter", problem.Leaving, "this node leaves the cluster")
	case away:
		return failed("limiter", problem.StandIn, "a stand-in has this node's shares")
	case stats.Held:
		return failed("limiter", problem.ClockMoved, "the clock has moved on or jumped, and its mark is being written")
	case stats.GoneUntilMillis != 0:
		until := time.UnixMilli(stats.GoneUntilMillis).UTC().Format(time.RFC3339)
		return failed("limiter", problem.ClockMoved, "this node's clock was ahead, and limits were counted there: it decides again at "+until)
	}
	return plain(replica.HealthCheck{Name: "limiter", Degraded: limiterTrouble(stats, maxBuckets, strict)})
}

// limiterTrouble describes problems that need attention but do not stop decisions.
func limiterTrouble(s *limiter.Stats, maxBuckets int, strict bool) string {
	var trouble []string
	// The count never falls. If the operator has allowed an excess, one partition would be a problem until all nodes restart.
	if strict && s.Audit.Overadmitted > 0 {
		trouble = append(trouble, fmt.Sprintf("%d units were admitted beyond limits", s.Audit.Overadmitted))
	}
	if s.OverflowCells > 0 {
		trouble = append(trouble, fmt.Sprintf("no capacity for some buckets (%d live, limits.max_buckets is %d): they share %d cells", s.Buckets, maxBuckets, s.OverflowCells))
	}
	if s.Records > 0 && int64(s.RecordsUsed)*100 >= int64(s.Records)*nearlyFull {
		trouble = append(trouble, fmt.Sprintf("%d of %d records are in use: counts without a record are lost at a restart", s.RecordsUsed, s.Records))
	}
	return strings.Join(trouble, "; ")
}

func checkClock(clocks *clustertime.Peers, maxSkew time.Duration, strict bool) replica.HealthCheck {
	c := replica.HealthCheck{Name: "clock"}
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
func (n *Node) checkGossip() check {
	silent, all := n.unheard()
	return checkSilentPeers(silent, all && n.rates.Stranded())
}

func checkSilentPeers(silent []limiter.PeerStats, stranded bool) check {
	c := plain(replica.HealthCheck{Name: "gossip"})
	var parts []string
	for _, p := range silent {
		c.nodes = append(c.nodes, p.Node)
		parts = append(parts, fmt.Sprintf("%s for %s", p.Node, p.Unheard.Round(time.Second)))
	}
	switch text := "nothing heard from " + strings.Join(parts, ", "); {
	case stranded:
		c.Err = errors.New(text + ", and this node lacks its share of some rates")
	case len(silent) > 0:
		c.Degraded = text
	}
	return c
}

// unheard returns the members whose gossip does not arrive. The result all is true if this node has peers and hears none of them.
func (n *Node) unheard() (silent []limiter.PeerStats, all bool) {
	lim := n.limits.Limiter()
	if lim == nil {
		return nil, false
	}
	members, heard := n.membership.Members(), false
	for _, p := range lim.Peers() {
		// A node that was removed stays in rosters that govern windows still open.
		member := slices.ContainsFunc(members, func(m datadir.Member) bool { return m.ID == p.Node })
		// An initial member is in the roster before its limiter runs. Gossip sees it already.
		// A link that has been cut from the start looks the same, because other members vouch for the peer.
		joins := p.Incarnation == 0 && n.gossip.IsAlive(p.Node) && p.Unheard <= joinerUnheard
		if member && !joins && p.Unheard > peerUnheard {
			silent = append(silent, p)
		} else if member {
			heard = true
		}
	}
	return silent, len(silent) > 0 && !heard
}

// problems returns what keeps the node from being ready, and what is degraded.
func (n *Node) problems() (list problem.List) {
	for _, c := range n.checks() {
		// A loss belongs to the whole cluster, so the status lists it once, and not for each node.
		if c.Name == rates.Check || c.Name == doubtCheck {
			continue
		}
		if p, ok := c.problem(); ok && len(list) < peer.MaxHelloProblems {
			list = append(list, p)
		}
	}
	if n.draining.Load() {
		list = append(list, problem.Problem{Code: problem.Stopping, Text: "draining: going down"})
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
