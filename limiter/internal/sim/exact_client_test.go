package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file runs seeded clients against a healthy cluster, and judges each verdict by one exact counter for each limit. The exact
// counters are charged with what the cluster admits, so one difference does not cause further ones. exact_test.go has the tolerances.

const (
	// wrongMillis is for how long an exact counter must have held the cost, so that a refusal counts as wrong.
	wrongMillis = 20
	// graveMillis is the same for a grave refusal. An exact token bucket must also have held a token and 2 % of its burst more.
	graveMillis = 70
	// quickMillis is the pause of a quick client. It is the time that an update needs in the worst case.
	quickMillis = 2
)

// exactCounter is one central counter for a limit.
type exactCounter struct {
	rl   rule.Rule
	used map[int64]int64 // the units in each fixed window, or in each millisecond of a sliding one
	// full is when a token bucket is full again, in Unix milliseconds times the limit. So a token is worth the window's milliseconds.
	full int64
}

func (e *exactCounter) isTokens() bool { return e.rl.Algorithm == rule.TokenBucket }

// left returns the milliunits that are left at the time ms. If ms lies before an admission, that admission still counts.
func (e *exactCounter) left(ms int64) int64 {
	if e.isTokens() {
		return e.rl.Burst*rule.Unit - rule.CeilDiv(max(e.full-ms*e.rl.Limit, 0), e.rl.Window)
	}
	g, left := rule.GridOf(&e.rl), e.rl.Limit
	first := g.At(ms)
	if e.rl.Algorithm == rule.SlidingWindow {
		first = ms - g.Length() + 1
	}
	for n, units := range e.used {
		if n >= first {
			left -= units
		}
	}
	return left * rule.Unit
}

// charge counts an admission at the time ms, in subwindow n.
func (e *exactCounter) charge(ms, n, cost int64) {
	if e.rl.Algorithm == rule.SlidingWindow {
		n = ms
	}
	e.used[n] += cost
	e.full = max(e.full, ms*e.rl.Limit) + cost*e.rl.Window*1000
}

// fillMillis returns the time in which the counter regains all its units.
func (e *exactCounter) fillMillis() int64 {
	return rule.CeilDiv(rule.MaxAtOnce(&e.rl)*e.rl.Window*1000, e.rl.Limit)
}

// share counts the cases in which something went wrong.
type share struct{ bad, of int }

func (s *share) count(bad bool) {
	s.bad += Btoi(bad)
	s.of++
}

func (s share) String() string { return fmt.Sprintf("%d of %d", s.bad, s.of) }

// The differences from an exact counter. They are indexes in a score.
const (
	wrongRefusal  = iota // of the requests of clients within their limit
	graveRefusal         // of the same requests; see graveMillis
	highRemaining        // of the admissions of clients that send one request at a time
	lowRemaining         // of the same admissions
	misledRound          // of the rounds in which a client sends as long as Remaining allows: it got a 429
	refusedRetry         // of the retries after Retry-After
	lateRetry            // of the same retries: the exact counter would have named a shorter wait
	differences
)

var differenceNames = [differences]string{
	"wrong refusals", "grave refusals", "Remaining too high", "Remaining too low", "rounds with a 429", "refused retries", "late retries",
}

// score counts the differences from the exact counters.
type score [differences]share

func (s *score) add(other *score) {
	for i := range s {
		s[i].bad += other[i].bad
		s[i].of += other[i].of
	}
}

// exactClient is a client of a cluster that runs as in production: with small limits kept whole, extra rounds, packing and sweeps.
type exactClient struct {
	*Sim
	rng    *rand.Rand
	exact  []*exactCounter // one for each of Sim.Buckets; each request is charged to all
	cost   int64
	route  string // a key of LoadPatterns
	habit  string // a key of habits
	sent   int
	score  score
	refuse []string // describes the grave refusals
	// sliding counts the Remaining of a second limit with a sliding window, beside a fixed one. Only the latter must be exact.
	sliding score
	// busyUntil is the time before which the nodes keep gossiping every 50 ms.
	busyUntil int64
}

// habits are the ways in which clients send. Each function runs one round.
var habits = map[string]func(*exactClient){
	"paced":    (*exactClient).paced,
	"bursty":   func(c *exactClient) { c.bursty(1) },
	"parallel": func(c *exactClient) { c.bursty(8) },
	"obeying":  (*exactClient).obeying,
	"retrying": (*exactClient).retrying,
}

func oneOf[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

// randomRule returns a rule whose limit and burst lie between 1 and 1,000, and which fills within ten minutes.
func randomRule(rng *rand.Rand, alg rule.Algorithm) rule.Rule {
	sizes := []int64{1, 2, 3, 4, 5, 10, 20, 100, 1000}
	rl := rule.Rule{Limit: oneOf(rng, sizes...), Window: oneOf[int64](rng, 1, 10, 60), Algorithm: alg}
	if alg == rule.TokenBucket {
		rl.Burst = min(oneOf(rng, rl.Limit, oneOf(rng, sizes...)), 10*rl.Limit)
	}
	return rl
}

// newExactClient returns the client of a seed. Its first limit has the algorithm alg. One client in four has a second limit, which is
// a token bucket only if the first one is.
func newExactClient(seed uint64, alg rule.Algorithm, without rule.Heuristics) *exactClient {
	rng := rand.New(rand.NewPCG(seed, 13))
	rules := []rule.Rule{randomRule(rng, alg)}
	if rng.IntN(4) == 0 {
		rules = append(rules, randomRule(rng, oneOf(rng, alg, rule.SlidingWindow, rule.FixedWindow)))
	}
	c := exactCluster(seed, oneOf(rng, 3, 5, 7), without, rules...)
	most := c.most()
	c.cost = oneOf(rng, 1+most/101, 1+most/101, 1+rng.Int64N(1+most/4))
	c.route = oneOf(rng, "one node", "round robin", "random")
	c.habit = oneOf(rng, "paced", "bursty", "parallel", "obeying", "retrying")
	return c
}

// exactCluster returns a client with a cost of 1, and its cluster. A packet takes up to a millisecond.
func exactCluster(seed uint64, nodes int, without rule.Heuristics, rules ...rule.Rule) *exactClient {
	c := &exactClient{rng: rand.New(rand.NewPCG(seed, 14)), cost: 1, route: "random"}
	opt := SimOptions{Nodes: nodes, Slots: 64, Delay: 1, Whole: true, Full: oneOf(c.rng, 0, table.UnpackedPerShard)}
	opt.Unsafely = func(l *ledger.Ledger) { l.Without = without }
	for i, rl := range rules {
		opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{}, "p", rl, fmt.Append(nil, seed, i)), rl})
		c.exact = append(c.exact, &exactCounter{rl: rl, used: map[int64]int64{}})
	}
	c.Sim = New(seed, opt)
	c.HorizonAt(c.Now + 86_400_000)
	c.Advance(100)
	c.Gossip()
	c.pause(1000)
	return c
}

func (c *exactClient) String() string {
	var rules []rule.Rule
	for _, e := range c.exact {
		rules = append(rules, e.rl)
	}
	return fmt.Sprintf("%s, %s of %d, cost %d, %+v", c.habit, c.route, len(c.Nodes), c.cost, rules)
}

// most returns the most units that can pass at once.
func (c *exactClient) most() int64 {
	most := rule.MaxAtOnce(&c.exact[0].rl)
	for _, e := range c.exact {
		most = min(most, rule.MaxAtOnce(&e.rl))
	}
	return most
}

// left returns the milliunits that all exact counters hold at the time ms.
func (c *exactClient) left(ms int64) int64 {
	left := c.exact[0].left(ms)
	for _, e := range c.exact {
		left = min(left, e.left(ms))
	}
	return left
}

// fillMillis returns the time in which all exact counters regain all their units.
func (c *exactClient) fillMillis() (ms int64) {
	for _, e := range c.exact {
		ms = max(ms, e.fillMillis())
	}
	return ms
}

// hasNews reports whether n has updates to send, or loans to return.
func (c *exactClient) hasNews(n *SimNode) bool {
	return slices.ContainsFunc(c.Buckets, func(b SimBucket) bool { return n.Led.Shards[rule.ShardOf(&b.ID)].Pending() })
}

// step advances the time to the next event, but not beyond the time "to". Like real nodes, idle ones gossip twice a second.
func (c *exactClient) step(to int64) {
	every := int64(500)
	if c.Now < c.busyUntil || slices.ContainsFunc(c.Nodes, func(n *SimNode) bool { return c.hasNews(n) || n.Led.Tokens.Claiming() }) {
		every = 50
	}
	next := c.Now + every - c.Now%every
	for _, n := range c.Nodes {
		c.ExtraRounds(n)
		if len(c.net) > 0 || len(n.Waiting) > 0 {
			next = c.Now + 1
		}
	}
	c.Advance(min(next, to) - c.Now)
	if c.Now%50 != 0 {
		return
	}
	for _, n := range c.Nodes {
		c.background(n)
	}
}

// background does the work of a gossip round at n. To save time, it leaves out the parts that have nothing to do.
func (c *exactClient) background(n *SimNode) {
	if c.hasNews(n) {
		c.SendUpdates(n)
		c.busyUntil = c.Now + 200
	} else {
		var out wire.Outbox
		n.Led.Tokens.Tick(c.Instant(n), &out)
		c.Transmit(n, &out)
	}
	if c.Now%200 != 0 {
		return
	}
	for _, b := range c.Buckets {
		sh := &n.Led.Shards[rule.ShardOf(&b.ID)]
		n.Led.Advance(sh, c.Now)
		n.Led.Tidy(sh, 4)
		n.Led.PackIdle(sh, c.Now*1e6, 8)
	}
}

// pause lets ms milliseconds pass.
func (c *exactClient) pause(ms int64) {
	for to := c.Now + ms; c.Now < to; {
		c.step(to)
	}
	if ms > 200 {
		c.Heartbeats()
	}
}

// nextNode returns the node for the next request.
func (c *exactClient) nextNode() *SimNode {
	c.sent++
	return c.Nodes[LoadPatterns[c.route](c.Sim, c.sent)%len(c.Nodes)]
}

// sendTo sends one request to each of the nodes at once, and waits for the verdicts.
func (c *exactClient) sendTo(nodes ...*SimNode) (requests []*simRequest) {
	c.opt.afterRequest = func(_ *Sim, n *SimNode, r *simRequest) {
		c.logf("%s decides after %d ms: %+v; %d milliunits were left", n.ID, c.Now-r.since, r.Verdicts, c.left(c.Now))
		if !admitted(r) {
			return
		}
		for i, e := range c.exact {
			e.charge(c.Now, r.windows[i].N, c.cost)
		}
	}
	for _, n := range nodes {
		r := c.NewRequest([]int{0, 1}[:len(c.exact)], func(int64) int64 { return c.cost }, false)
		requests = append(requests, r)
		c.Attempt(n, r)
	}
	for slices.ContainsFunc(nodes, func(n *SimNode) bool { return len(n.Waiting) > 0 }) {
		c.step(c.Now + 1)
	}
	c.opt.afterRequest = nil
	return requests
}

func admitted(r *simRequest) bool {
	return !slices.ContainsFunc(r.Verdicts, func(v rule.Verdict) bool { return v.Outcome != rule.Admitted })
}

// send sends one request, and compares its Remaining.
func (c *exactClient) send() *simRequest {
	r := c.sendTo(c.nextNode())[0]
	if !admitted(r) {
		return r
	}
	high, low := false, false
	for i, e := range c.exact {
		// The window is that of the request's arrival. A token bucket may lack refill that is on its way, and rounds its estimates.
		most, least := e.left(c.Now), e.left(r.since)
		if e.isTokens() {
			most += int64(len(c.Nodes))
			least = e.left(c.Now-graveMillis) - e.margin()
		}
		tooHigh, tooLow := r.Verdicts[i].Remaining > most/rule.Unit, r.Verdicts[i].Remaining < least/rule.Unit
		if e.rl.Algorithm == rule.SlidingWindow && c.exact[0].rl.Algorithm == rule.FixedWindow {
			c.sliding[highRemaining].count(tooHigh)
			c.sliding[lowRemaining].count(tooLow)
			continue
		}
		high, low = high || tooHigh, low || tooLow
	}
	c.score[highRemaining].count(high)
	c.score[lowRemaining].count(low)
	return r
}

// margin returns the milliunits that a cluster may lack of an exact token bucket: a token, and 2 % of the burst.
func (e *exactCounter) margin() int64 {
	if !e.isTokens() {
		return 0
	}
	return rule.Unit + e.rl.Burst*rule.Unit/50
}

// sendWithin sends up to count requests at once, but only as many as the exact counters have held for a while. It returns their number.
func (c *exactClient) sendWithin(count int64) int64 {
	count = min(count, max(c.left(c.Now-wrongMillis), 0)/(c.cost*rule.Unit))
	plenty := !slices.ContainsFunc(c.exact, func(e *exactCounter) bool {
		return e.left(c.Now-graveMillis) < count*c.cost*rule.Unit+e.margin()
	})
	var requests []*simRequest
	if count == 1 {
		requests = append(requests, c.send())
	} else {
		var nodes []*SimNode
		for range count {
			nodes = append(nodes, c.nextNode())
		}
		requests = c.sendTo(nodes...)
	}
	for _, r := range requests {
		grave := plenty && !admitted(r)
		c.score[wrongRefusal].count(!admitted(r))
		c.score[graveRefusal].count(grave)
		if grave {
			c.refuse = append(c.refuse, fmt.Sprintf("request %d gets %+v, and %d milliunits are left", c.sent, r.Verdicts, c.left(c.Now)))
		}
	}
	return count
}

// paced sends evenly, at 90 or 100 % of the lowest rate.
func (c *exactClient) paced() {
	var gap int64
	for _, e := range c.exact {
		gap = max(gap, rule.CeilDiv(c.cost*e.rl.Window*1000, e.rl.Limit))
	}
	gap = max(gap*10/oneOf[int64](c.rng, 9, 10), quickMillis)
	for range 8 {
		began := c.Now
		c.sendWithin(1)
		c.pause(max(began+gap-c.Now, quickMillis))
	}
}

// bursty spends a part or all of what is left, with so many requests at once. Then it idles.
func (c *exactClient) bursty(atOnce int64) {
	for count := oneOf(c.rng, c.most(), 1+c.rng.Int64N(c.most())) / c.cost; count > 0; c.pause(quickMillis) {
		sent := c.sendWithin(min(atOnce, count))
		if sent == 0 {
			break
		}
		count -= sent
	}
	c.idle()
}

// idle pauses for up to one and a half times as long as the counters need to fill.
func (c *exactClient) idle() { c.pause(quickMillis + c.rng.Int64N(c.fillMillis()*3/2)) }

// maxRound bounds the requests of a round, because a fast token bucket refills as quickly as a client sends.
const maxRound = 120

// obeying waits until its limits are free, and then sends as long as Remaining allows.
func (c *exactClient) obeying() {
	c.pause(c.fillMillis() + 200 + c.rng.Int64N(1000))
	misled := false
	for range maxRound {
		r := c.send()
		misled = !admitted(r)
		if misled || slices.ContainsFunc(r.Verdicts, func(v rule.Verdict) bool { return v.Remaining < c.cost }) {
			break
		}
		c.pause(quickMillis)
	}
	c.score[misledRound].count(misled)
}

// retrying sends until it is refused, and retries after Retry-After.
func (c *exactClient) retrying() {
	for range maxRound {
		c.pause(quickMillis)
		r := c.send()
		if admitted(r) {
			continue
		}
		var seconds int64
		for _, v := range r.Verdicts {
			seconds = max(seconds, v.RetryAfter)
		}
		late := seconds > 1 && !slices.ContainsFunc(c.exact, func(e *exactCounter) bool {
			return e.left(r.since+(seconds-1)*1000-graveMillis) < c.cost*rule.Unit+e.margin()
		})
		c.pause(seconds * 1000)
		c.score[lateRetry].count(late)
		c.score[refusedRetry].count(!admitted(c.send()))
		return
	}
}

// run runs the client's rounds.
func (c *exactClient) run() {
	for round := 0; round < 6 && c.sent < 150 && c.Failure == ""; round++ {
		habits[c.habit](c)
	}
}
