package sim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// TestStart is the Unix millisecond at which tests start their clocks. It is 10 seconds after a full minute.
const TestStart = 28_333_334*60_000 + 10_000

// SampleName returns the ID, rule and subwindow of the sliding-window bucket that SamplePackets uses.
func SampleName() wire.BucketName {
	return wire.BucketName{
		ID: rule.BucketID{1, 2, 3, 15: 9}, Rule: rule.Rule{Window: 60, Algorithm: rule.SlidingWindow},
		N: 28_333_334 * rule.SlidingSubwindows,
	}
}

// SampleCounters returns example counters for the bucket of SampleName.
func SampleCounters() wire.Counters {
	c := wire.Counters{N: SampleName().N, Limit: 100, Base: 34 * rule.Unit, Wait: 3, Inexact: 2}
	c.Set(0, 33*rule.Unit, -5*rule.Unit)
	c.Set(2, 20*rule.Unit, 20*rule.Unit)
	return c
}

// SamplePackets returns well-formed examples of every packet type that the ledger handles, from node "a" to node "b".
func SamplePackets() [][]byte {
	a, b := rule.NodeHash("a"), rule.NodeHash("b")
	ask := wire.AskMessage{Receiver: b, BucketName: SampleName(), Limit: 100, Want: 12, Counters: SampleCounters()}
	answer := wire.AnswerMessage{Receiver: b, BucketName: SampleName(), ReceiverInc: 1, Total: 4, Counters: SampleCounters()}
	name, c := SampleName(), SampleCounters()
	updates := append(wire.AppendHeader(nil, wire.Header{Kind: wire.TypeUpdates, Sender: a, Inc: 1, Seq: 3, Clock: 0}), 2)
	for range 2 {
		updates = wire.AppendCounters(wire.AppendBucket(updates, &name), &c)
	}
	relay := append(wire.AppendHeader(nil, wire.Header{Kind: wire.TypeRelay, Sender: a, Inc: 1, Seq: 4, Clock: 0}), 1, 2)
	for _, g := range []wire.Header{
		{Kind: wire.TypeUpdates, Sender: a, Inc: 1, Seq: 4, Clock: 0},
		{Kind: wire.TypeUpdates, Sender: rule.NodeHash("c"), Inc: 1 << 40, Seq: 7, Clock: -1},
	} {
		relay = wire.AppendCounters(wire.AppendBucket(append(wire.AppendGroup(relay, g), 1), &name), &c)
	}
	lease := wire.TokenName{
		ID: rule.BucketID{1, 2, 3, 15: 9}, Rule: rule.Rule{Limit: 100, Window: 60, Algorithm: rule.TokenBucket, Burst: 20},
	}
	tokens := [][]byte{
		wire.AppendLeaseAsk(nil, wire.Header{Kind: wire.TypeLeaseAsk, Sender: a, Inc: 1, Seq: 5, Clock: 28_333_334 * 60_000},
			&wire.LeaseAsk{Receiver: b, TokenName: lease, Ask: 5, Want: 1200, More: 7, Content: 300}),
		wire.AppendLeaseAnswer(nil, wire.Header{Kind: wire.TypeLeaseAnswer, Sender: a, Inc: 1, Seq: 6, Clock: 0},
			&wire.LeaseAnswer{Receiver: b, TokenName: lease, ReceiverInc: 1, Ask: 9, Lent: 900, Content: 33}),
		wire.AppendLeaseEnd(nil, wire.Header{Kind: wire.TypeLeaseEnd, Sender: a, Inc: 1, Seq: 7, Clock: 0},
			&wire.LeaseEnd{Receiver: b, TokenName: lease, Ask: 9, Back: 12}),
		AppendTokenUpdates(nil, wire.Header{Kind: wire.TypeTokenUpdates, Sender: a, Inc: 1, Seq: 8, Clock: 0}, 1e9,
			&wire.PeerTokens{TokenName: lease, Content: 5000, Counted: 3, Age: 70}, &wire.PeerTokens{TokenName: lease}),
		wire.AppendClock(nil, wire.Header{Kind: wire.TypeClock, Sender: a, Inc: 1, Seq: 9, Clock: 0},
			&wire.ClockMessage{Receiver: b, Mono: 1e9}),
		wire.AppendClock(nil, wire.Header{Kind: wire.TypeClock, Sender: a, Inc: 1, Seq: 9, Clock: 0},
			&wire.ClockMessage{Receiver: b, ReceiverInc: 1, Echo: 0, Mono: 1e9}),
	}
	transfers := wire.TransferMessage{
		Receiver: b, BucketName: name, Limit: 100,
		Transfers: []wire.Transfer{{N: name.N, TransferCounter: wire.TransferCounter{Inc: 1, Value: 3000}},
			{N: name.N, TransferCounter: wire.TransferCounter{After: 1, Value: 1000}}},
	}
	tokens = append(tokens, wire.AppendTransfers(nil, wire.Header{Kind: wire.TypeTransfers, Sender: a, Inc: 1, Seq: 10, Clock: 0},
		&transfers))
	return append(tokens, relay, wire.AppendAsk(nil, wire.Header{Kind: wire.TypeAsk, Sender: a, Inc: 1, Seq: 1, Clock: 0}, &ask),
		wire.AppendAnswer(nil, wire.Header{Kind: wire.TypeAnswer, Sender: a, Inc: 1, Seq: 2, Clock: 0}, &answer), updates)
}

// NewTestLedger returns a ledger without files for the node whose ID is self, in a roster of "a", "b" and "c". inc is the number
// of the node's process. The ledger can decide at the time TestStart.
func NewTestLedger(self string, inc uint64) *ledger.Ledger {
	l := ledger.New(table.Config{Self: self, Inc: inc, SkewMillis: 1000, MaxBuckets: 6400})
	Allow(l, rule.Instant{Millis: TestStart})
	l.SetState(rule.State{HorizonMillis: 1 << 50, Rosters: []rule.Roster{{Index: 1, Nodes: []string{"a", "b", "c"}}}})
	return l
}

// BusyBuckets exercises the fast path, which admits requests from a bucket's cached spare units (its headroom). It sends requests
// to three buckets up to their limits. It seldom raises the high-water mark, because a raise invalidates the cache. The function
// change may modify each ledger. The result seen holds every verdict and packet, followed by the failure or "". The result
// covered is the number of requests that took the fast path.
func BusyBuckets(seed uint64, change func(*ledger.Ledger)) (seen []string, covered int) {
	rng := rand.New(rand.NewPCG(seed, 9))
	opt := SimOptions{Nodes: 1 + int(seed%3), Slots: 64, Delay: 1, Full: 8, Unsafely: change}
	for i := range 3 {
		rl := rule.Rule{
			Limit: []int64{40, 700, 3000}[rng.IntN(3)], Window: []int64{1, 1, 60}[i],
			Algorithm: []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.SlidingWindow}[i],
		}
		opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{}, "p", rl, fmt.Append(nil, seed, i)), rl})
	}
	s := New(seed, opt)
	s.HorizonAt(s.Now + 600_000)
	s.Advance(100)
	for range 1500 {
		n := s.Nodes[rng.IntN(len(s.Nodes))*rng.IntN(2)]
		switch what := rng.IntN(100); {
		case what < 10:
			s.Now += rng.Int64N(20)
			s.deliver()
			s.retry(n)
		case what < 13:
			s.SendUpdates(n)
		case what < 14:
			s.Refund(n)
		case what < 15:
			s.sweep(n)
		case what < 16:
			s.Buckets[rng.IntN(3)].Rule.Limit += rng.Int64N(5) - 2
		default:
			on := []int{rng.IntN(3), rng.IntN(3)}[:1+rng.IntN(2)]
			r := s.NewRequest(on, func(int64) int64 { return 1 + rng.Int64N(4) }, false)
			r.stale = rng.Int64N(3) * rng.Int64N(2)
			covered += Btoi(s.Attempt(n, r) == rule.Admitted && rule.TicketOf(&r.Charges[0]).Spare == 0 &&
				r.Verdicts[0].Remaining > r.Charges[0].Rule.Limit*3/4)
			seen = append(seen, fmt.Sprintf("%+v", r.Verdicts))
		}
		for _, p := range s.old {
			seen = append(seen, fmt.Sprintf("%d to %d: %x", p.from, p.to, p.data))
		}
		s.old = nil
	}
	return append(seen, s.Failure), covered
}

// LeaveSim returns a cluster without faults that has one bucket with the rule rl. The clock is in the middle of a window.
func LeaveSim(nodes int, rl rule.Rule) *Sim {
	s := New(uint64(nodes), SimOptions{Nodes: nodes, Slots: 64, Delay: 1,
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), rl}}})
	w := rl.Window * 1000
	s.HorizonAt(s.Now - s.Now%w + 9*w)
	s.Advance(w - s.Now%w + w/2)
	return s
}

// Replace adds a new node to the cluster and returns it. The member with the given index then leaves, and is removed. Replace
// calls the function heir with the new node, to choose the node that inherits the shares.
func (s *Sim) Replace(t *testing.T, node int, heir func(joined *SimNode) *SimNode) *SimNode {
	t.Helper()
	joined := s.AddNode()
	s.Start(joined, StartKeep)
	s.Members = append(s.Members, joined.Index)
	s.CommitRoster()
	Tick(s, 2)
	s.Gossip()
	Tick(s, 2)
	n := s.Nodes[node]
	Depart(s, n)
	HandOff(s, n, heir(joined), false)
	CommitLeave(s, n, 0)
	Tick(s, 2)
	if !n.left {
		t.Fatalf("%s did not leave", n.ID)
	}
	n.Up = false
	s.Do(Step{Op: OpRemove, Node: node})
	Tick(s, 2)
	s.Gossip()
	Tick(s, 4)
	return joined
}

// Spend sends n requests of one unit for bucket 0, spread over the running nodes. It returns how many were admitted.
func (s *Sim) Spend(n int) int {
	before := s.Admitted
	for i := range n {
		for try := range s.Nodes {
			if m := s.Nodes[(i+try)%len(s.Nodes)]; m.Up && !m.Leaving {
				s.Attempt(m, s.One(0))
				break
			}
		}
		Tick(s, 25)
	}
	return s.Admitted - before
}

// Allow raises the ledger's high-water mark, so that the ledger may act at the instant t. In production, a goroutine of package
// limiter does this.
func Allow(l *ledger.Ledger, t rule.Instant) { l.History.Store(l.NextHistory(t)) }

// ClockSim returns a cluster without faults that has one bucket with the rule rl. The clock is a quarter of the way into a
// window.
func ClockSim(nodes int, rl rule.Rule) *Sim {
	s := New(uint64(nodes), SimOptions{Nodes: nodes, Slots: 64, Delay: 1,
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), rl}}})
	w := rl.Window * 1000
	s.Now = s.Now - s.Now%w + w/4
	s.Leader = 0
	s.Live(1)
	return s
}

// Live advances the time by about ms milliseconds. Every 50 ms, the leader raises the horizon and the nodes sweep their buckets.
func (s *Sim) Live(ms int) {
	for range max(ms/50, 1) {
		s.CommitHorizon(4000)
		s.Advance(int64(min(ms, 50)))
		for _, n := range s.Nodes {
			if n.Up {
				s.sweep(n)
			}
		}
	}
}

// Ask sends the given number of requests to node n, each for one unit of bucket 0. It returns how many were admitted and how many
// were undecided.
func (s *Sim) Ask(n *SimNode, count int) (admitted, undecided int) {
	a, u := s.Admitted, s.Undecided
	for range count {
		s.Attempt(n, s.One(0))
		Tick(s, 3)
	}
	return s.Admitted - a, s.Undecided - u
}

// LoadPatterns are the ways in which a client can spread its requests over the nodes. Each function returns the index of the node
// for the i-th request.
var LoadPatterns = map[string]func(s *Sim, i int) int{
	"one node":    func(*Sim, int) int { return 0 },
	"round robin": func(s *Sim, i int) int { return i % len(s.Nodes) },
	"random":      func(s *Sim, _ int) int { return s.Rng.IntN(len(s.Nodes)) },
	"two nodes":   func(s *Sim, i int) int { return i % 2 },
	"attacker":    func(s *Sim, _ int) int { return (s.Refused + 1) % len(s.Nodes) },
	"in turn":     func(s *Sim, i int) int { return i / 40 % len(s.Nodes) },
}

// AppendTokenUpdates appends to b a packet in which a node reports how many tokens its token buckets hold. mono is the sender's
// monotonic time.
func AppendTokenUpdates(b []byte, h wire.Header, mono int64, reports ...*wire.PeerTokens) []byte {
	b = wire.AppendGroup(append(wire.AppendHeader(b, h), 0, 1), h)
	b = append(binary.LittleEndian.AppendUint64(b, uint64(mono)), byte(len(reports)))
	for _, e := range reports {
		b = wire.AppendPeerTokens(b, e)
	}
	return b
}

// Each calls visit for every bucket of the shard, including the packed (serialized) ones. It skips overflow buckets.
func Each(sh *table.Shard, visit func(b *table.Bucket)) {
	for _, b := range sh.Slab {
		if b != nil && b.Live {
			visit(b)
		}
	}
	for at := sh.Arena.Next(0); at != 0; at = sh.Arena.Next(at + 1) {
		visit(sh.Open(at))
	}
}

// WaitOf sends a request to node 0, and returns how many milliseconds the request waited.
func (s *Sim) WaitOf() int64 {
	began := s.Now
	for s.Attempt(s.Nodes[0], s.One(0)); len(s.Nodes[0].Waiting) > 0; {
		s.Advance(1)
	}
	return s.Now - began
}

// Scribble damages the file at path by overwriting eight bytes at the given offset.
func Scribble(path string, at int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("garbage!"), at)
	return errors.Join(err, f.Close())
}

// CalmNet ends all network faults, and resumes all paused nodes.
func (s *Sim) CalmNet() {
	clear(s.Cut)
	s.loss, s.repeat, s.delay = 0, 0, 1
	for _, n := range s.Nodes {
		s.resume(n)
	}
}

// SwitchOff returns a function that switches off the safeguards s in a ledger.
func SwitchOff(s rule.Safeguards) func(*ledger.Ledger) {
	return func(l *ledger.Ledger) {
		if l.Disabled |= s; l.Tokens.Evidence.TokenFile != nil {
			l.Tokens.Evidence.TokenFile.ForgetEvicted = l.Disabled&rule.CoverEvictedTokens != 0
		}
	}
}
