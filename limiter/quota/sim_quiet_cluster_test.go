package quota_test

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

const (
	quietLimit = 1000
	// quietAttempts bounds the attempts of a command, and the rounds of a wait.
	quietAttempts = 30
)

var quietPolicy = &rule.QuotaPolicy{Name: "included", NotifyAt: []int64{50, 100}}

// quietCluster is a leader's log and two nodes, which lose no message. Their wall clocks stand still during a call. Every command
// gets its dates from the code that a node uses.
type quietCluster struct {
	*world
	name       string
	level      uint64
	now, mono  int64
	leaderSkew int64
	horizon    int64 // 0 unless it holds the log's time back
	state      map[string][]byte
	nodes      []*quietNode

	quota   quota.ID
	billing calendar.Billing
	limit   int64
	plan    string
	notices []quietNotice
	// admitted is true if the latest request has passed the last of its records.
	admitted bool
}

// quietNotice is a notice, and the part that it is about.
type quietNotice struct{ part, percent, limit int64 }

type quietNode struct {
	*allowance.Node // nil while the node is down
	file            *file
	incarnation     uint64
	skew            int64
}

// newQuietCluster starts a cluster. skews are the errors of the leader's clock, and then of each node's.
func newQuietCluster(w *world, name string, level uint64, now int64, window calendar.Window, skews []int64) *quietCluster {
	c := &quietCluster{world: w, name: name, level: level, now: now, leaderSkew: skews[0], state: map[string][]byte{}, limit: quietLimit}
	c.quota = rule.NewQuotaID("seller", quietPolicy.Name, rule.Rule{Algorithm: rule.FixedWindow, Window: int64(window)}, nil)
	for i, skew := range skews[1:] {
		c.nodes = append(c.nodes, &quietNode{file: w.newFile(), skew: skew})
		c.start(i)
	}
	c.pump()
	return c
}

func (c *quietCluster) trace(format string, args ...any) {
	if c.logf != nil {
		c.logf("%s, %s: %s", c.name, timeText(c.now), fmt.Sprintf(format, args...))
	}
}

func (c *quietCluster) read(key []byte) ([]byte, error) { return c.state[string(key)], nil }

func (c *quietCluster) book() *quota.Book {
	return must(quota.Decode[quota.Book](c.state[string(quota.BookKey())]))
}

func (c *quietCluster) record(id quota.ID) *quota.Record {
	return must(quota.Decode[quota.Record](c.state[string(quota.RecordKey(id))]))
}

func (c *quietCluster) balance() *quota.Balance { return c.record(credits).Balance }

// keys returns the keys with a prefix, in ascending order.
func (c *quietCluster) keys(prefix byte) (keys []string) {
	for key := range c.state {
		if key[0] == prefix {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (c *quietCluster) statements() []quota.Statement {
	var stored []quota.Statement
	for _, key := range c.keys(quota.PeriodPrefix) {
		stored = append(stored, must(quota.DecodeStatement([]byte(key), c.state[key])))
	}
	return c.record(c.quota).Statements(c.quota, c.book(), stored)
}

func (c *quietCluster) charge(id quota.ID, units int64) rule.Charge {
	terms := rule.Terms{Policy: quietPolicy, Subject: rule.Subject{Organization: "seller", Owner: "customer"}, Billing: c.billing, Plan: c.plan}
	return rule.Charge{Quota: id, Rule: id.Rule(pick[int64](id == credits, 0, c.limit)), Cost: units, Terms: terms, Estimate: true}
}

func (c *quietCluster) parts() quota.Parts {
	return quota.PartsOf(c.quota, rule.CycleOf(new(c.charge(c.quota, 1))))
}

func (c *quietCluster) logClock() int64 { return c.now + c.leaderSkew }

func (c *quietCluster) clock(n int) rule.Instant {
	return rule.Instant{Millis: c.now + c.nodes[n].skew, Mono: c.mono}
}

func (c *quietCluster) moveClock(to int64) {
	c.mono += min(to-c.now, 2*day) * int64(time.Millisecond) // centuries would overflow
	c.now = to
}

// start begins a new process of a node.
func (c *quietCluster) start(i int) {
	n := c.nodes[i]
	n.incarnation++
	n.Node = allowance.NewNode(c.clock(i), allowance.Config{
		Node: fmt.Sprint("n", i), Incarnation: n.incarnation, File: n.file.File, Read: c.read, Wake: func() {},
		DrawWait: allowance.DefaultDrawWait, Lease: allowance.DefaultLease,
		Allowance: 0.1, MaxAllowances: 16, MaxQuotas: 4, Off: c.off,
	})
	succeed(n.Reload(c.clock(i)))
}

// entry is a quota.Store that collects the changes of one command.
type entry struct{ state, changes map[string][]byte }

func (e entry) Put(key, value []byte) { e.changes[string(key)] = value }
func (e entry) Delete(key []byte)     { e.changes[string(key)] = nil }

func (e entry) Get(key []byte) []byte {
	if value, ok := e.changes[string(key)]; ok {
		return value
	}
	return e.state[string(key)]
}

// commit applies a command on all nodes, unless it is refused.
func (c *quietCluster) commit(apply func(*quota.Rules) quota.Outcome) quota.Outcome {
	e := entry{c.state, map[string][]byte{}}
	rules := quota.Open(e, c.off)
	rules.SetLevel(c.level)
	rules.Advance(c.logClock(), pick(c.horizon == 0, rule.Forever, c.horizon))
	outcome := apply(rules)
	succeed(rules.Close())
	if outcome.Refused() {
		return outcome
	}
	var changes []quota.Change
	for _, key := range slices.Sorted(maps.Keys(e.changes)) {
		value := e.changes[key]
		changes = append(changes, quota.Change{Key: []byte(key), Value: value})
		c.state[key] = value
		if value == nil || key[0] == quota.EntryPrefix { // no rule reads the history, which would slow the scans
			delete(c.state, key)
		}
	}
	for _, n := range rules.Notices() {
		notice := quietNotice{c.record(c.quota).Part, n.Percent, n.Limit}
		c.trace("    notice %+v, from %s", notice, timeText(n.From))
		c.check(n.From <= c.book().Time && c.book().Time < n.Until, "a notice names another period: %+v", n)
		c.check(!slices.Contains(c.notices, notice), "a notice is repeated: %+v", n)
		c.notices = append(c.notices, notice)
	}
	for i, n := range c.nodes {
		if n.Node != nil {
			succeed(n.Applied(c.clock(i), changes))
		}
	}
	if c.logf != nil {
		if r := c.record(credits); r.Balance != nil {
			c.trace("    %q: %+v, holds %v, allowances %+v", outcome, r.Balance.Account, r.Holds, r.Allowances)
		}
		r := c.record(c.quota)
		c.trace("    quota: part %d, spent %v, owed %d, ended %v, allowances %+v", r.Part, r.Spent, r.Owed, r.Ended, r.Allowances)
	}
	return outcome
}

// pump commits the nodes' Syncs for a few rounds.
func (c *quietCluster) pump() {
	for round, more := 0, true; more && round < 8; round++ {
		more = false
		for i, n := range c.nodes {
			if n.Node == nil {
				continue
			}
			if s := n.Next(c.clock(i)); s != nil {
				more = true
				c.trace("  n%d sends %d items at %s", i, len(s.Items), timeText(s.At))
				c.commit(func(rules *quota.Rules) quota.Outcome {
					succeed(rules.Sync(n.Config.Node, s))
					return quota.Done
				})
			}
		}
	}
}

// pause is the time between two attempts. The leader raises the horizon during the second one.
func (c *quietCluster) pause(attempt int) {
	c.check(attempt < quietAttempts, "stranded: a call of the %s cluster does not end", c.name)
	c.mono += int64(100 * time.Millisecond)
	c.pump()
	if attempt > 0 {
		c.horizon = 0
	}
}

// rest lets the nodes report. If long is true, they also return their allowances.
func (c *quietCluster) rest(long bool) {
	for range pick(long, 3, 2) {
		c.mono += int64(pick(long, time.Hour, 2*time.Second))
		c.pump()
	}
}

// restart stops a node cleanly, and starts it again.
func (c *quietCluster) restart(n int) {
	c.trace("n%d restarts", n)
	c.nodes[n].Drain()
	c.pump()
	c.start(n)
	c.rest(false)
}

func (c *quietCluster) proposer(n int, again bool) quota.Proposer {
	return must(quota.NewProposer(c.read, c.clock(n).Millis, again))
}

// changeBalance proposes a change at a node. Unless refill is nil, the balance gets that refill.
func (c *quietCluster) changeBalance(n int, change quota.BalanceChange, refill *quota.Refill) {
	c.trace("n%d changes the balance: %+v, %+v, refill %+v", n, change, change.Grant, refill)
	for attempt, again := 0, false; ; attempt++ {
		p, b := c.proposer(n, again), pick(change.Create, &quota.Balance{Name: creditsName}, c.balance())
		if refill != nil {
			change.NewRefill = b.PlanRefill(*refill, c.billing, p.At)
		}
		p.DateBalance(&change, b)
		outcome := c.commit(func(rules *quota.Rules) quota.Outcome { return rules.ChangeBalance(&change, simRoom*1000) })
		again = outcome == quota.Short
		if !again && outcome != quota.Stale {
			return
		}
		c.pause(attempt)
	}
}

// openHold asks a node for a hold. The log decides it, after a recall if necessary.
func (c *quietCluster) openHold(n int, id quota.HoldID, ids []quota.ID, units, ttl, expiryCost int64) {
	c.trace("n%d holds %d of %d records for %d minutes, and %d on expiry", n, units, len(ids), ttl/minute, expiryCost)
	parts := make([]allowance.Request, len(ids))
	for i, id := range ids {
		parts[i].Charge = c.charge(id, units)
	}
	for attempt := range 7 {
		if h, outcome := c.nodes[n].NewHold(c.clock(n), parts); outcome != rule.Undecided {
			h.ExpiryCost = expiryCost
			if c.commitHold(&quota.HoldChange{ID: id, Open: h, TTL: ttl}) != quota.Short {
				return
			}
		}
		c.pause(attempt)
	}
}

// changeHold renews or settles a hold at a node.
func (c *quietCluster) changeHold(n int, change quota.HoldChange) {
	c.trace("n%d changes hold %d: cost %d, %d minutes", n, change.ID[8], change.Cost, change.TTL/minute)
	for attempt := 0; ; attempt++ {
		h := must(quota.Decode[quota.Hold](c.state[string(quota.HoldKey(change.ID))]))
		succeed(c.proposer(n, attempt > 0).DateHold(&change, h))
		if c.commitHold(&change) != quota.Short {
			return
		}
		c.pause(attempt)
	}
}

func (c *quietCluster) commitHold(change *quota.HoldChange) quota.Outcome {
	change.Organization = "seller"
	return c.commit(func(rules *quota.Rules) quota.Outcome {
		outcome, _ := rules.ChangeHold(change, simRoom*1000)
		return outcome
	})
}

// nextExpiry returns the true time at which the leader ends or forgets the next hold.
func (c *quietCluster) nextExpiry() int64 {
	keys := c.keys(quota.DuePrefix)
	if len(keys) == 0 {
		return rule.Forever
	}
	due, _ := quota.ParseDueKey([]byte(keys[0]))
	return due - c.leaderSkew
}

// sweep ends or forgets the hold that is due first.
func (c *quietCluster) sweep() {
	key := c.keys(quota.DuePrefix)[0]
	_, id := quota.ParseDueKey([]byte(key))
	c.trace("the leader sweeps hold %d", id[8])
	s := &quota.Sweep{Holds: []quota.HoldID{id}}
	succeed(must(quota.NewProposer(c.read, c.logClock(), false)).DateSweep(s))
	c.commit(func(rules *quota.Rules) quota.Outcome {
		succeed(rules.Sweep(s))
		return quota.Done
	})
	c.check(c.state[key] == nil, "stranded: a hold stays after its time")
}

// prune deletes the quota's record if it holds nothing.
func (c *quietCluster) prune() {
	p, key := &quota.Prune{At: c.logClock()}, quota.RecordKey(c.quota)
	if value := c.state[string(key)]; value != nil {
		succeed(p.Consider(c.book(), key, value, 0))
		succeed(p.Relimit(c.book(), key, value, func(quota.ID, *quota.Label) (int64, bool) { return c.limit, true }))
	}
	c.commit(func(rules *quota.Rules) quota.Outcome {
		must(rules.Prune(p))
		return quota.Done
	})
}

// admit asks a node for units of one record. It returns the charge to settle, or nil.
func (c *quietCluster) admit(n int, id quota.ID, units int64) *rule.Charge {
	node, r := c.nodes[n], &allowance.Request{Charge: c.charge(id, units), Wake: make(chan struct{}, 1)}
	for attempt, waits := 0, node.Hold(c.clock(n), r, true); waits; attempt++ {
		c.pause(attempt)
		waits, _ = node.Poll(c.clock(n), r)
	}
	c.trace("n%d decides %d of algorithm %d: %+v", n, units, r.Charge.Rule.Algorithm, r.Verdict)
	c.check(r.Verdict.Outcome != rule.Undecided, "a request of the %s cluster fails: %+v", c.name, r.Verdict)
	if r.Verdict.Outcome != rule.Admitted || !node.Commit(c.clock(n), r) {
		return nil
	}
	return &r.Charge
}

// request sends one request for each record. finish states their cost.
func (c *quietCluster) request(n int, cost int64, ids ...quota.ID) (finish func()) {
	var charges []*rule.Charge
	for _, id := range ids {
		charges = append(charges, c.admit(n, id, 10))
	}
	c.admitted = charges[len(charges)-1] != nil
	return func() {
		c.trace("n%d settles at %d", n, cost)
		for _, charge := range charges {
			if charge != nil {
				c.nodes[n].Settle(c.clock(n), charge, cost)
			}
		}
	}
}

// reschedule gives the owner another billing day and time zone.
func (c *quietCluster) reschedule(next calendar.Billing) {
	c.trace("the billing becomes %q", next)
	window := calendar.Window(c.quota.Rule(0).Window)
	cycle := c.billing.Cycle(quietPolicy.Name, window).Change(next.Window(window), c.now/1000, rule.Forever)
	c.billing = next.With(quietPolicy.Name, window, cycle)
	c.commit(func(rules *quota.Rules) quota.Outcome {
		for _, key := range c.keys(quota.IndexPrefix) {
			rules.Reschedule([]byte(key), string(c.billing))
		}
		return quota.Done
	})
}

// backUp returns the state after a recount.
func (c *quietCluster) backUp() map[string][]byte {
	c.nodes[0].Recount()
	c.rest(false)
	return maps.Clone(c.state)
}

// restore replaces the cluster by a new one, which restores a backup.
func (c *quietCluster) restore(backup map[string][]byte) {
	c.trace("a new cluster restores the backup")
	c.state = map[string][]byte{}
	for i, n := range c.nodes {
		n.file = c.newFile()
		c.start(i)
	}
	c.pump()
	own, merged := c.state, map[string][]byte{}
	m := quota.Merge{Put: func(key, value []byte) error {
		merged[string(key)] = value
		return nil
	}}
	for _, key := range slices.Sorted(maps.Keys(backup)) { // the new cluster has only a Book
		succeed(m.Add([]byte(key), own[key], backup[key]))
	}
	succeed(m.End())
	c.state = merged
	for i, n := range c.nodes {
		succeed(n.Reload(c.clock(i)))
	}
}
