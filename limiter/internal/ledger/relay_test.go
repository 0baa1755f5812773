package ledger_test

import (
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// bigCluster is a cluster at rest in the middle of a window.
func bigCluster(nodes, buckets int, limit int64) *sim.Sim {
	return bigClusterOf(nodes, buckets, rule.Rule{Limit: limit, Window: 3600, Algorithm: rule.SlidingWindow})
}

func bigClusterOf(nodes, buckets int, rl rule.Rule) *sim.Sim {
	opt := sim.SimOptions{Nodes: nodes, Slots: 64, Delay: 1}
	for i := range buckets {
		opt.Buckets = append(opt.Buckets, sim.SimBucket{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte{byte(i)}), Rule: rl})
	}
	s := sim.New(uint64(nodes), opt)
	s.Now = rl.Window * 1000 * 480_000
	s.HorizonAt(s.Now + 36_000_000)
	s.Advance(100)
	return s
}

// spendSome lets random nodes spend a unit each.
func spendSome(s *sim.Sim, units int) {
	for range units {
		n := s.Nodes[s.Rng.IntN(len(s.Nodes))]
		n.Done = nil
		if n.Up {
			s.Attempt(n, s.One(s.Rng.IntN(len(s.Buckets))))
		}
	}
}

// unaware counts the pairs of a node that runs and a bucket of which it does not know what is left.
func unaware(s *sim.Sim) (count int) {
	for _, n := range s.Nodes {
		for b := range s.Buckets {
			c := s.One(b).Charges[0]
			if c.Rule.Algorithm == rule.TokenBucket {
				count += sim.Btoi(n.Up && unawareOfTokens(s, n, b))
				continue
			}
			left := c.Rule.Limit - s.At(sim.SimKey{SimName: sim.SimName{Bucket: b}, N: rule.GridOf(&c.Rule).At(s.Clock(n))}).Used
			if n.Up && n.Led.Peek(s.Instant(n), c).Remaining != left {
				count++
			}
		}
	}
	return count
}

// unawareOfTokens reports whether n's view of a token bucket's total is off by more than half a token. The margin is needed
// because reports arrive some milliseconds late.
func unawareOfTokens(s *sim.Sim, n *sim.SimNode, b int) bool {
	c := s.One(b).Charges[0]
	held := int64(0)
	for _, o := range s.Nodes {
		o.Led.Peek(s.Instant(o), c)
		held += bucketOf(s, o, b).Tokens.Content
	}
	ps := n.Led.Tokens.Phases.Load()
	own := bucketOf(s, n, b)
	believed := own.Tokens.Content + tokenbucket.HeldElsewhere(own, ps, &c.Rule, own.Tokens.At)
	return believed-held > rule.Unit/2 || held-believed > rule.Unit/2
}

func bucketOf(s *sim.Sim, n *sim.SimNode, b int) *table.Bucket {
	return n.Led.Shards[rule.ShardOf(&s.Buckets[b].ID)].Get(&s.Buckets[b].ID)
}

// rounds lets every node send its updates, count times; packets arrive in between.
func rounds(s *sim.Sim, count int) {
	for range count {
		s.Gossip()
		sim.Tick(s, 2)
	}
}

// Whatever the size of the cluster, after two intervals every node has heard of every change, and none of them twice.
func TestRelay_ReachesEveryone_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, nodes := range []int{tokenbucket.MaxDirectPeers + 1, tokenbucket.MaxDirectPeers + 2, 50, 101, 200} {
		if sim.RaceEnabled && nodes > 50 {
			break // one goroutine, so nothing for the race detector
		}
		s := bigCluster(nodes, 3, 1_000_000)
		for round := range 2 {
			spendSome(s, nodes)
			heard := entriesHeard(s)
			rounds(s, 2)
			if n := unaware(s); n > 0 || s.Failure != "" {
				t.Errorf("%d nodes, round %d: %d times a node does not know what is left; %s", nodes, round, n, s.Failure)
			}
			// At most one entry of each node for each bucket comes to each other node.
			if got, most := entriesHeard(s)-heard, nodes*(nodes-1)*len(s.Buckets); got > most {
				t.Errorf("%d nodes, round %d: %d entries were heard, want at most %d", nodes, round, got, most)
			}
		}
	}
}

// The same of token buckets, of which most nodes cannot know by themselves what is left.
func TestRelay_TokensReachEveryone_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, nodes := range []int{tokenbucket.MaxDirectPeers + 1, 50, 101} {
		if sim.RaceEnabled && nodes > 50 {
			break // one goroutine, so nothing for the race detector
		}
		s := bigClusterOf(nodes, 2, rule.Rule{Limit: 3600, Window: 3600, Algorithm: rule.TokenBucket, Burst: 100_000})
		for round := range 2 {
			spendSome(s, 10*nodes)
			rounds(s, 2)
			if n := unaware(s); n > 0 || s.Failure != "" {
				t.Errorf("%d nodes, round %d: %d times a node does not know what is left; %s", nodes, round, n, s.Failure)
			}
		}
	}
}

// entriesHeard is how many updates all nodes have merged so far.
func entriesHeard(s *sim.Sim) (entries int) {
	for _, n := range s.Nodes {
		for i := range n.Led.Shards {
			entries += int(n.Led.Shards[i].Stats.Merged)
		}
	}
	return entries
}

// A node that is down is not trusted to pass anything on once it has been silent for some seconds; before, what it
// would have passed on comes with the next change.
func TestRelay_DeadNodes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := bigCluster(50, 2, 1_000_000)
	spendSome(s, 200)
	rounds(s, 4)
	for _, i := range []int{3, 17, 18, 44} {
		s.Kill(s.Nodes[i])
	}
	for range 80 { // four seconds in which all others are heard
		spendSome(s, 50)
		rounds(s, 1)
		sim.Tick(s, 48)
	}
	for round := range 20 {
		spendSome(s, 50)
		rounds(s, 2)
		if n := unaware(s); n > 0 {
			t.Errorf("round %d: %d times a node does not know what is left", round, n)
		}
	}
}

// However much there is to pass on, the bytes stay within the budget, and so does what waits.
func TestRelay_Budget(t *testing.T) {
	t.Parallel()
	s := bigCluster(25, 100, 1_000_000)
	const budget, intervals = 10_000, 20
	sent := make([]int, len(s.Nodes))
	for range intervals {
		spendSome(s, 1000)
		for i, n := range s.Nodes {
			n.Led.Gossip(s.Instant(n), budget, func(peer uint16, packet []byte) {
				sent[i] += len(packet)
				if len(packet) > rule.MaxPacket {
					t.Fatalf("packet of %d bytes", len(packet))
				}
				s.Put(n, n.Led.Peers.At(peer).ID, append([]byte(nil), packet...))
			})
			if got := len(n.Led.Relay.Updates.Sending); got > 2*ledger.MaxQueuedBytes {
				t.Fatalf("%d bytes wait to be passed on", got)
			}
		}
		sim.Tick(s, 2)
	}
	for i, bytes := range sent {
		// A packet may go to all that get one before the budget is seen to be used up.
		if most := budget*intervals + 2*ledger.SegmentSize(len(s.Nodes))*rule.MaxPacket; bytes > most || bytes < most/2 {
			t.Errorf("node %d sent %d bytes in %d intervals, want at most %d", i, bytes, intervals, most)
		}
	}
}

// News that was passed on counts as its origin's: the newest wins, whichever way it came, and nobody's word on this
// node or on strangers counts.
func TestRelay_MergesByOrigin(t *testing.T) {
	t.Parallel()
	l := sim.NewTestLedger("a", 1)
	now := rule.Instant{Millis: 28_333_334 * 60_000}
	sim.Allow(l, now)
	name := sim.SampleName()
	var out wire.Outbox
	say := func(origin string, inc, seq uint64, used int64, pass byte) {
		t.Helper()
		c := wire.Counters{Limit: 100, Base: 33 * rule.Unit}
		c.Set(0, used*rule.Unit, used*rule.Unit)
		p := append(wire.AppendHeader(nil, wire.Header{Kind: wire.TypeRelay, Sender: rule.NodeHash("b"), Inc: 1, Seq: 1, Clock: now.Millis}), pass, 1)
		p = append(wire.AppendGroup(p, wire.Header{Kind: wire.TypeUpdates, Sender: rule.NodeHash(origin), Inc: inc, Seq: seq, Clock: now.Millis}), 1)
		before := l.Malformed.Load() + l.Foreign.Load()
		l.Receive(now, "b", wire.AppendCounters(wire.AppendBucket(p, &name), &c), &out)
		if l.Malformed.Load()+l.Foreign.Load() != before {
			t.Fatal("refused")
		}
	}
	check := func(what string, want int64) {
		t.Helper()
		c := rule.Charge{Bucket: name.ID, Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.SlidingWindow}, Cost: 1}
		if got := l.Peek(now, c).Remaining; got != want {
			t.Errorf("%s: %d remain, want %d", what, got, want)
		}
	}
	waiting := func() int { return len(l.Relay.Updates.Ends) }
	say("c", 2, 10, 20, 0)
	check("passed on", 80)
	say("c", 2, 9, 10, 0)
	check("older, later", 80)
	say("c", 1, 99, 50, 0)
	check("of an earlier incarnation", 80)
	say("a", 9, 99, 70, 1)
	check("of this node itself", 80)
	say("stranger", 9, 99, 70, 1)
	check("of a stranger", 80)
	if waiting() != 0 {
		t.Fatalf("%d groups wait to be passed on, want none", waiting())
	}
	say("c", 2, 11, 30, 1)
	check("to be passed on", 70)
	if waiting() != 1 {
		t.Fatalf("%d groups wait to be passed on, want 1", waiting())
	}
	if l.Take(now, []rule.Charge{{Bucket: name.ID, Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.SlidingWindow}, Cost: 35}}, make([]rule.Verdict, 1), nil, &out); l.Peek(now, rule.Charge{Bucket: name.ID, Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.SlidingWindow}, Cost: 1}).Remaining != 70 {
		t.Error("news made a right")
	}
}

// With the same load on each node, what it sends grows no faster than the number of nodes, and takes fewer bytes than
// telling each node directly.
func TestRelay_BytesGrowLinearly_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	if sim.RaceEnabled {
		t.Skip("one goroutine, so nothing for the race detector")
	}
	for name, rl := range map[string]rule.Rule{
		"windows": {Limit: 1_000_000, Window: 3600, Algorithm: rule.SlidingWindow},
		"tokens":  {Limit: 1_000_000, Window: 3600, Algorithm: rule.TokenBucket, Burst: 1_000_000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bytesGrowLinearly(t, rl)
		})
	}
}

func bytesGrowLinearly(t *testing.T, rl rule.Rule) {
	const intervals = 10
	perNode := map[int]float64{}
	sizes := []int{10, 20, 50, 200}
	for _, nodes := range sizes {
		s := bigClusterOf(nodes, 20, rl)
		rounds(s, 2)
		before := s.Bytes
		for range intervals {
			spendSome(s, nodes)
			rounds(s, 1)
		}
		perNode[nodes] = float64(s.Bytes-before) / float64(nodes)
		direct := perNode[sizes[0]] * float64(nodes-1) / float64(sizes[0]-1)
		t.Logf("%d nodes: %.0f bytes from each in ten intervals, %.0f if each told all", nodes, perNode[nodes], direct)
		if nodes > tokenbucket.MaxDirectPeers && perNode[nodes] > direct {
			t.Errorf("%d nodes: %.0f bytes from each in ten intervals, more than the %.0f of telling all", nodes, perNode[nodes], direct)
		}
		if s.Failure != "" {
			t.Error(s.Failure)
		}
	}
	for i, nodes := range sizes[1:] {
		if grown, most := perNode[nodes]/perNode[sizes[i]], float64(nodes)/float64(sizes[i]); grown > most {
			t.Errorf("from %d to %d nodes each sends %.1f times the bytes, want at most %.1f", sizes[i], nodes, grown, most)
		}
	}
}

// Each other node is told at least so often that this one lives, whoever relays its updates.
func TestRelay_SignsOfLife(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		nodes int
		quiet int64
	}{{3, int64(ledger.HeartbeatEvery)}, {40, int64(ledger.HeartbeatEveryLarge)}} {
		s := bigCluster(c.nodes, 1, 1000)
		l := s.Nodes[0].Led
		now := rule.Instant{Millis: s.Now, Mono: c.quiet * 5}
		for p := range uint16(c.nodes) {
			l.Peers.At(p).SentAt = now.Mono - c.quiet + int64(p%2) // half of them are due
		}
		told := 0
		l.SendHeartbeats(now, func(peer uint16, packet []byte) {
			if told++; peer%2 != 0 {
				t.Errorf("%d nodes: node %d is not due", c.nodes, peer)
			}
			s.Put(s.Nodes[0], l.Peers.At(peer).ID, append([]byte(nil), packet...))
		})
		if told < c.nodes/2-1 {
			t.Errorf("%d nodes: only %d are told", c.nodes, told)
		}
		sim.Tick(s, 2)
		for _, n := range s.Nodes[1:] {
			if n.Led.Malformed.Load()+n.Led.Foreign.Load() > 0 {
				t.Errorf("%s did not understand", n.ID)
			}
		}
	}
}

// A node returns loans of tokens in a cluster with relays. Two rounds later, Remaining is right on all nodes.
func TestRelay_RemainingAfterReturnedLoans(t *testing.T) {
	t.Parallel()
	p := sim.RandomSchedule(24005)
	if p.Steps = nil; p.Opt.Nodes <= tokenbucket.MaxDirectPeers+1 || !p.Opt.Ending {
		t.Fatalf("the seed no longer makes a large cluster that comes to rest: %+v", p.Opt)
	}
	if s := p.Run(false); s.Failure != "" {
		t.Error(s.Failure)
	}
}
