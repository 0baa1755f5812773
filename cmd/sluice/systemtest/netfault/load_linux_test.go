package netfault

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
	"sluice/node/cluster/timeouts"
)

// door is how a client meets its limit.
type door int

const (
	namedCheck door = iota // the check API, with a configured policy
	openCheck              // the check API, with the limit in the request
	ownKey                 // forward auth, with a key that has the limit
	anonymous              // forward auth, by address
)

// loadLimit is a limit with the pace of its client. A greedy client's requests cost 1 to 3 units, and a steady client's cost 1.
type loadLimit struct {
	checker.Limit
	door      door
	perSecond float64
}

const day = 24 * time.Hour

// refillDelay is how long nodes may put off filling their token buckets after a restore, because a removed node may still be spending.
// That node's last roster ends within limits.lease. The change of rosters then takes twice limits.max_clock_skew, plus 2.25 seconds.
const refillDelay = timeouts.Lease + 2*time.Second + 2250*time.Millisecond

// loadLimits are multiples of 60 where a restore announces per cents, so that three to six nodes have equal shares.
var loadLimits = []loadLimit{
	{checker.Limit{Name: "day", Algorithm: checker.Fixed, Units: 60, Window: day, Greedy: true}, namedCheck, 4},
	{checker.Limit{Name: "sliding-day", Algorithm: checker.Sliding, Units: 60, Window: day, Greedy: true}, openCheck, 4},
	{checker.Limit{Name: "fixed", Algorithm: checker.Fixed, Units: 60, Window: 10 * time.Second, Greedy: true}, namedCheck, 5},
	{checker.Limit{Name: "sliding", Algorithm: checker.Sliding, Units: 60, Window: 10 * time.Second, Greedy: true}, namedCheck, 5},
	{checker.Limit{Name: "fixed-minute", Algorithm: checker.Fixed, Units: 60, Window: time.Minute, Greedy: true}, namedCheck, 4},
	{checker.Limit{Name: "sliding-minute", Algorithm: checker.Sliding, Units: 60, Window: time.Minute, Greedy: true}, namedCheck, 4},
	{checker.Limit{Name: "tokens", Algorithm: checker.TokenBucket, Units: 20, Window: 10 * time.Second, Burst: 24, Greedy: true}, namedCheck, 6},
	{checker.Limit{Name: "anonymous", Algorithm: checker.Sliding, Units: anonymousLimit, Window: anonymousWindow, Greedy: true}, anonymous, 3},
	{checker.Limit{Name: "steady-fixed", Algorithm: checker.Fixed, Units: 60, Window: time.Minute}, openCheck, 0.8},
	{checker.Limit{Name: "steady-sliding", Algorithm: checker.Sliding, Units: 60, Window: time.Minute}, openCheck, 0.8},
	{checker.Limit{Name: "steady-tokens", Algorithm: checker.TokenBucket, Units: 60, Window: time.Minute, Burst: 12}, openCheck, 0.8},
	{checker.Limit{Name: "checked-month", Algorithm: checker.Fixed, Units: 60, Window: checker.Month, Quota: true, Greedy: true}, openCheck, 3},
	{checker.Limit{Name: "key-month", Algorithm: checker.Fixed, Units: 60, Window: checker.Month, Quota: true, Greedy: true}, ownKey, 3},
	{checker.Limit{Name: "key-day", Algorithm: checker.Fixed, Units: 60, Window: day, Quota: true, Greedy: true}, ownKey, 3},
}

// limitTables returns the configuration of the named checks. The basic limit of keys is a high one in fixed windows, so that a
// node which is cut off does not refuse keys merely for lack of a share.
func limitTables() string {
	tables := "[limits.api_key]\nlimit = 1000000\nwindow = \"1h\"\nalgorithm = \"fixed_window\"\n"
	for _, l := range loadLimits {
		if l.door == namedCheck {
			tables += fmt.Sprintf("[[limits.policies]]\nname = %q\nby = [\"check\"]\nlimit = %d\nwindow = %q\nalgorithm = %q\nburst = %d\n",
				l.Name, l.Units, l.Window, l.Algorithm, l.Burst)
		}
	}
	return tables
}

// renews reports whether the client keeps taking new buckets, because a bucket that it has used up has little left to show.
func (l *loadLimit) renews() bool {
	return l.Greedy && (l.Window >= time.Minute || l.Window == checker.Month || l.Burst > 0)
}

// target is a node as clients know it.
type target struct {
	name    string
	machine int
}

// load is the campaign's clients, with their history.
type load struct {
	t      *testing.T
	ctx    context.Context
	cancel context.CancelFunc
	all    sync.WaitGroup
	// seller has the keys whose usage is checked, and caller is its key for the check API. writer has all other keys and writes.
	seller, writer account
	caller         apiKey
	// payer is the writer's key for balances and slots, and upstream is the URL of the server behind the slots.
	payer    apiKey
	upstream string

	mu       sync.Mutex
	history  checker.History
	targets  []target
	secrets  []secret // of keys that are rotated and revoked, the oldest first
	balances []balance
	steady   []steadyClient // under longLimits, the oldest first
}

// secret is one of the secrets that a key has had.
type secret struct {
	apiKey
	number int
}

// loadBucket is one client under a limit.
type loadBucket struct {
	number  int
	key     apiKey
	address string
}

func newLoad(t *testing.T) *load {
	l := &load{t: t, upstream: startUpstream(t), history: checker.History{Staleness: holdsAnywhere, RefillDelay: refillDelay, Slots: slots}}
	l.history.Serve, l.history.Grace = serves(), grace
	l.ctx, l.cancel = context.WithCancel(context.Background())
	for _, limit := range loadLimits {
		limit.Configured = limit.door == namedCheck || limit.door == anonymous
		l.history.Limits = append(l.history.Limits, limit.Limit)
	}
	for _, limit := range longLimits {
		l.history.Limits = append(l.history.Limits, limit.Limit)
	}
	return l
}

// record changes the history under its lock.
func (l *load) record(change func(*checker.History)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.history)
}

func (l *load) snapshot() (copied *checker.History) {
	l.record(func(h *checker.History) { copied = h.Clone() })
	return copied
}

// serveAt tells the clients of the members. Clients ask them whether they are ready or not.
func (l *load) serveAt(members []*member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.targets = nil
	for _, m := range members {
		l.targets = append(l.targets, target{m.name, m.machine})
	}
}

// target returns the node that a number picks.
func (l *load) target(pick int) target {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.targets[pick%len(l.targets)]
}

// start begins the clients. The cluster must be healthy.
func (l *load) start(seeds *rand.Rand) {
	l.seller, l.writer = l.register(), l.register()
	eventually(l.t, patience, "the caller has a key", func() (err error) {
		l.caller, err = l.makeKey(l.seller, l.target(0), "limits:check", nil)
		return err
	})
	eventually(l.t, patience, "the payer has a key", func() (err error) {
		l.payer, err = l.makeKey(l.writer, l.target(0), "limits:check balances:manage balances:read balances:spend", nil)
		return err
	})
	run := func(client func(*rand.Rand)) {
		rng := rand.New(rand.NewPCG(seeds.Uint64(), 0))
		l.all.Go(func() { client(rng) })
	}
	for i := range loadLimits {
		run(func(rng *rand.Rand) { l.spend(&loadLimits[i], rng) })
	}
	for range 3 {
		run(l.changeKeys)
	}
	l.startProbes(run)
	l.startKeepers(run)
	l.all.Go(l.watchStalls)
	run(l.useKeys)
	run(l.write)
	run(l.topUp)
	run(l.pay)
	for range slots + 2 {
		run(l.stream)
	}
	l.renewSteady(steadyClients)
	run(l.sendSteadily)
}

// register is patient, because a busy machine hashes passwords slowly.
func (l *load) register() (a account) {
	eventually(l.t, patience, "a user is registered", func() (err error) {
		a, err = tryRegister(l.t, 1)
		return err
	})
	return a
}

// stop waits for the answers to all calls.
func (l *load) stop() {
	l.cancel()
	l.all.Wait()
}

// pause reports whether the load goes on after a time.
func (l *load) pause(d time.Duration) bool {
	select {
	case <-l.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// call sends a request once, and returns its status as the history has it. It decodes a successful answer into out, unless that is nil.
// All calls that count are POSTs or DELETEs without an Idempotency-Key, which Go never repeats by itself once they are sent.
func (l *load) call(to target, r request, out any) int {
	if r.address == "" {
		r.address = newAddress()
	}
	res, err := send(to.machine, r)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return checker.Unsent
	case err != nil:
		return checker.Unknown
	case res.status == http.StatusInternalServerError, res.status == http.StatusBadRequest, res.status == http.StatusUnprocessableEntity:
		l.t.Errorf("%s %s at %s: %v", r.method, r.path, to.name, res)
	case res.status/100 == 2 && out != nil:
		if err := json.Unmarshal(res.body, out); err != nil {
			l.t.Errorf("%s %s at %s: %v: %v", r.method, r.path, to.name, res, err)
		}
	}
	return res.status
}

func (l *load) makeKey(a account, at target, scopes string, rateLimit map[string]any) (apiKey, error) {
	body := map[string]any{"name": unique("key"), "organization_id": a.organization, "scopes": strings.Fields(scopes)}
	if rateLimit != nil {
		body["rate_limit"] = rateLimit
	}
	var made struct{ ID, Key string }
	if status := l.call(at, request{method: http.MethodPost, path: "/api/v1/api-keys", token: a.token, body: body}, &made); status != http.StatusCreated {
		return apiKey{}, fmt.Errorf("make a key at %s: status %d", at.name, status)
	}
	return apiKey{made.ID, made.Key}, nil
}

func (l *load) newBucket(limit *loadLimit, at target) (b loadBucket, err error) {
	b = loadBucket{number: int(names.Add(1)), key: l.caller}
	switch limit.door {
	case anonymous:
		b.key, b.address = apiKey{}, newAddress()
	case ownKey:
		window := map[time.Duration]string{day: "day", checker.Month: "month"}[limit.Window]
		b.key, err = l.makeKey(l.seller, at, "triggers:read", map[string]any{"limit": limit.Units, "window": window})
	}
	return b, err
}

// spend is the client of one limit. For some seconds it stays on one node, so that shares must move, and then it spreads its requests.
// If it takes new buckets, it also keeps trying those that it has used up.
func (l *load) spend(limit *loadLimit, rng *rand.Rand) {
	var buckets []loadBucket
	var renewAt time.Time
	sticky := -1
	for l.pause(time.Duration(float64(time.Second) / limit.perSecond)) {
		if len(buckets) == 0 || limit.renews() && time.Now().After(renewAt) {
			if b, err := l.newBucket(limit, l.target(rng.Int())); err == nil {
				buckets, renewAt = append(buckets, b), time.Now().Add(25*time.Second)
			} else if renewAt = time.Now().Add(3 * time.Second); len(buckets) == 0 {
				continue
			}
		}
		if rng.IntN(20) == 0 {
			sticky = rng.IntN(120) - 60
		}
		pick, cost := sticky, int64(1)
		if pick < 0 {
			pick = rng.Int()
		}
		if limit.Greedy {
			cost += rng.Int64N(3)
		}
		b, to := buckets[recent(rng, len(buckets), 0.7)], l.target(pick)
		l.all.Go(func() { l.ask(limit, b, cost, to) })
	}
}

// recent returns an index below n, most often one of the last: mean is about how far from the end it is. Now and then it is any index.
func recent(rng *rand.Rand, n int, mean float64) int {
	if rng.IntN(10) == 0 {
		return rng.IntN(n)
	}
	return max(n-1-int(rng.ExpFloat64()*mean), 0)
}

// ask sends one request under a limit, and reports whether it was admitted.
func (l *load) ask(limit *loadLimit, b loadBucket, cost int64, to target) bool {
	r := forwardAuth(b.key.secret, b.address, cost)
	r.method = http.MethodPost
	verdict := struct{ Allowed bool }{true}
	var out any
	if limit.door == namedCheck || limit.door == openCheck {
		r.path, r.body, out = "/api/v1/limits/check", limit.check(b, cost), &verdict
	}
	seen, index := checker.Request{Node: to.name, Limit: limit.Name, Bucket: b.number, Cost: cost, Key: b.key.id}, 0
	l.record(func(h *checker.History) {
		seen.Call = time.Now()
		index, h.Requests = len(h.Requests), append(h.Requests, seen)
	})
	seen.Status = l.call(to, r, out)
	seen.Return, seen.Allowed = time.Now(), seen.Status == http.StatusOK && verdict.Allowed
	l.record(func(h *checker.History) { h.Requests[index] = seen })
	if seen.Status == http.StatusUnauthorized || seen.Status == http.StatusForbidden {
		l.t.Errorf("%s answers %d to the key %q, which was never changed", to.name, seen.Status, b.key.id)
	}
	return seen.Allowed
}

// check returns the body of a call to the check API.
func (l *loadLimit) check(b loadBucket, cost int64) map[string]any {
	body := map[string]any{"key": fmt.Sprint("client", b.number), "cost": cost}
	switch {
	case l.door == namedCheck:
		body["policy"] = l.Name
	case l.Window == checker.Month:
		body["limit"], body["window"] = l.Units, "month"
	default:
		body["limit"], body["window_seconds"], body["algorithm"] = l.Units, l.Window/time.Second, l.Algorithm
		if l.Burst > 0 {
			body["burst"] = l.Burst
		}
	}
	return body
}

// useWholeDay spends a new bucket of a day's rate at all nodes in turn. It fails if a request within the limit is not admitted.
func (l *load) useWholeDay() error {
	const cost = 4
	limit, b := &loadLimits[0], loadBucket{number: int(names.Add(1)), key: l.caller}
	for i := range int(limit.Units / cost) {
		if to := l.target(i); !l.ask(limit, b, cost, to) {
			return fmt.Errorf("%s has not admitted a request after %d of %d units", to.name, i*cost, limit.Units)
		}
	}
	return nil
}

// exhaustLimits asks all nodes in turn for more than each limit, in new buckets. With "serve", few other buckets are used up between
// two faults, which is when limits must be exact.
func (l *load) exhaustLimits() error {
	var clients sync.WaitGroup
	defer clients.Wait()
	for i := range loadLimits {
		if limit := &loadLimits[i]; limit.Greedy {
			b, err := l.newBucket(limit, l.target(i))
			if err != nil {
				return err
			}
			clients.Go(func() { l.exhaust(limit, b) })
		}
	}
	return nil
}

// exhaust spends from a bucket until every node refuses, or until it has got twice the limit.
func (l *load) exhaust(limit *loadLimit, b loadBucket) {
	var admitted int64
	cost := max(limit.Units/15, 1)
	for turn, refusals := 0, 0; refusals < machines && admitted < 2*limit.Units; turn++ {
		if l.ask(limit, b, cost, l.target(turn)) {
			admitted, refusals = admitted+cost, 0
		} else {
			cost, refusals = 1, refusals+1
		}
	}
}

// useWholeBurst empties a new token bucket, and fails if the checker still finds that limit untested. The other clients may never
// reach it: each of their buckets may begin while a share is missing, or while a restore allows another burst.
func (l *load) useWholeBurst() error {
	limit := &loadLimits[slices.IndexFunc(loadLimits, func(l loadLimit) bool { return l.Greedy && l.Burst > 0 })]
	b := loadBucket{number: int(names.Add(1)), key: l.caller}
	for i := range int(2 * limit.Burst) {
		l.ask(limit, b, 1, l.target(i))
	}
	for _, missing := range l.snapshot().Unproven() {
		if strings.Contains(missing, fmt.Sprintf("%q", limit.Name)) {
			return errors.New(missing)
		}
	}
	return nil
}

// keyCall sends a call about a key, and returns its status.
func (l *load) keyCall(to target, action checker.Action, s secret, r request, out any) int {
	seen, index := checker.KeyCall{Node: to.name, Key: s.id, Action: action, Secret: s.number}, 0
	l.record(func(h *checker.History) {
		seen.Call = time.Now()
		index, h.KeyCalls = len(h.KeyCalls), append(h.KeyCalls, seen)
	})
	seen.Status = l.call(to, r, out)
	seen.Return = time.Now()
	l.record(func(h *checker.History) { h.KeyCalls[index] = seen })
	return seen.Status
}

func (l *load) use(s secret, to target) {
	l.keyCall(to, checker.Use, s, request{method: http.MethodPost, path: "/api/v1/auth/verify?scope=triggers:read", key: s.secret}, nil)
}

// changeKeys creates a key, rotates it, revokes it, and begins again. Each call goes to any node, and each new secret is used at once.
func (l *load) changeKeys(rng *rand.Rand) {
	wait := func() bool { return l.pause(time.Duration(500+rng.IntN(4000)) * time.Millisecond) }
	publish := func(s secret) {
		l.mu.Lock()
		l.secrets = append(l.secrets, s)
		l.mu.Unlock()
		to := l.target(rng.Int())
		l.all.Go(func() { l.use(s, to) })
	}
	for wait() {
		key, err := l.makeKey(l.writer, l.target(rng.Int()), "triggers:read", nil)
		if err != nil {
			continue
		}
		publish(secret{key, 0})
		r := request{method: http.MethodPost, path: "/api/v1/api-keys/" + key.id + "/rotate", token: l.writer.token, body: struct{}{}}
		var rotated struct{ Key string }
		if wait() && l.keyCall(l.target(rng.Int()), checker.Rotate, secret{key, 1}, r, &rotated) == http.StatusOK {
			publish(secret{apiKey{key.id, rotated.Key}, 1})
		}
		r = request{method: http.MethodDelete, path: "/api/v1/api-keys/" + key.id, token: l.writer.token}
		for try := 0; try < 4 && wait(); try++ {
			if status := l.keyCall(l.target(rng.Int()), checker.Revoke, secret{key, 0}, r, nil); status == http.StatusNoContent || status == http.StatusNotFound {
				break
			}
		}
	}
}

// useKeys tries valid and ended secrets at all nodes, and through the balancer.
func (l *load) useKeys(rng *rand.Rand) {
	for l.pause(time.Second / 20) {
		l.mu.Lock()
		secrets := l.secrets
		l.mu.Unlock()
		if len(secrets) > 0 {
			s, to := secrets[recent(rng, len(secrets), 5)], l.target(rng.Int())
			if rng.IntN(4) == 0 {
				to = balancer
			}
			l.all.Go(func() { l.use(s, to) })
		}
	}
}

// write creates organizations. A user can have 1,000, which last for 50 minutes.
func (l *load) write(rng *rand.Rand) {
	for l.pause(3 * time.Second) {
		to, call := l.target(rng.Int()), time.Now()
		var made struct{ ID string }
		r := request{method: http.MethodPost, path: "/api/v1/organizations", token: l.writer.token, body: map[string]any{"name": unique("write")}}
		if l.call(to, r, &made) == http.StatusCreated {
			seen := checker.Write{Span: checker.Span{Call: call, Return: time.Now()}, Node: to.name, ID: made.ID}
			l.record(func(h *checker.History) { h.Writes = append(h.Writes, seen) })
		}
	}
}

// page is a page of organizations or of usage.
type page struct {
	Data []struct {
		ID, Key string
		checker.Counts
	}
	Next          string    `json:"next_cursor"`
	CompleteUntil time.Time `json:"complete_until"`
	Gaps          []checker.Gap
}

// pages reads a whole list. path ends with ? or &.
func (l *load) pages(at *member, a account, path string) (all []page, span checker.Span, err error) {
	span.Call = time.Now()
	for query := "limit=200"; ; {
		var p page
		if status := l.call(target{at.name, at.machine}, request{path: path + query, token: a.token}, &p); status != http.StatusOK {
			return nil, span, fmt.Errorf("GET %s at %s: status %d", path, at.name, status)
		}
		if all, span.Return = append(all, p), time.Now(); p.Next == "" {
			return all, span, nil
		}
		query = "limit=200&cursor=" + url.QueryEscape(p.Next)
	}
}

// list records the organizations that a node has.
func (l *load) list(at *member) error {
	pages, span, err := l.pages(at, l.writer, "/api/v1/organizations?")
	if err != nil {
		return err
	}
	seen := checker.Listing{Span: span, Node: at.name}
	for _, p := range pages {
		for _, row := range p.Data {
			seen.IDs = append(seen.IDs, row.ID)
		}
	}
	l.record(func(h *checker.History) { h.Listings = append(h.Listings, seen) })
	return nil
}

// report records the seller's usage, and returns until when it is complete.
func (l *load) report(at *member) (time.Time, error) {
	pages, span, err := l.pages(at, l.seller, "/api/v1/organizations/"+l.seller.organization+"/usage?by=key&")
	if err != nil {
		return time.Time{}, err
	}
	seen := checker.Report{Span: span, Node: at.name, Keys: map[string]checker.Counts{}}
	seen.CompleteUntil = slices.MinFunc(pages, func(a, b page) int { return a.CompleteUntil.Compare(b.CompleteUntil) }).CompleteUntil
	for _, p := range pages {
		seen.Gaps = append(seen.Gaps, p.Gaps...)
		for _, row := range p.Data {
			if strings.HasPrefix(row.Key, "key_") { // the other row is the user's
				seen.Keys[row.Key] = row.Counts
			}
		}
	}
	l.record(func(h *checker.History) { h.Reports = append(h.Reports, seen) })
	return seen.CompleteUntil, nil
}

func (l *load) summary() string {
	h := l.snapshot()
	admitted, statuses, calls := 0, map[int]int{}, map[checker.Action]int{}
	for _, r := range h.Requests {
		if statuses[r.Status]++; r.Allowed {
			admitted++
		}
	}
	for _, c := range h.KeyCalls {
		calls[c.Action]++
	}
	return fmt.Sprintf("%d requests under limits, %d admitted, by status (0: no answer, -1: not sent) %v; calls about keys %v; %d other writes; %d usage reports; %d restores; %s",
		len(h.Requests), admitted, statuses, calls, len(h.Writes), len(h.Reports), len(h.Restores), balanceSummary(h))
}
