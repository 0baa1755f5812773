package selling

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const (
	// lateWindow is how late a new window may begin, according to docs/reference/guarantees.md.
	lateWindow = 2 * time.Second
	// newBillingDay is the day to which owners move from the 1st.
	newBillingDay = 15
	// reportCost is what the application states for a report. Its advance is one unit, like the cost of an order.
	reportCost = 900
)

// TestPeriodEnd_Long takes three nodes through faults at the end of a month, in both modes of on_failure. Each closed period must have
// exactly the costs of the requests that have reached the application between its dates.
//
// No request begins while a month ends, or runs on a killed node, so no count is ambiguous. The requests of the first month are all sent
// long before its last second. So a slow machine can make a fault miss the month's end, but cannot change what is expected.
func TestPeriodEnd_Long(t *testing.T) {
	longtest.Skip(t)
	program := harness.BuildMovableClock(t).Program
	t.Parallel()
	for name, scene := range map[string]func(*billedCluster){
		"killed leader":    (*billedCluster).killLeaderAtMonthEnd,
		"lost majority":    (*billedCluster).loseMajorityOverMonthEnd,
		"slow billing day": (*billedCluster).changeBillingDayOverMonthEnd,
		"running requests": (*billedCluster).runReportsOverMonthEnd,
	} {
		for _, onFailure := range []string{"refuse", "serve"} {
			t.Run(name+"/"+onFailure, func(t *testing.T) {
				t.Parallel()
				scene(startBilledCluster(t, program, onFailure))
			})
		}
	}
}

// killLeaderAtMonthEnd kills the leader just before the month ends. One owner's limit was lowered some seconds earlier, and other owners
// get a new billing day.
func (b *billedCluster) killLeaderAtMonthEnd() {
	const loweredLimit = 12
	busy := []string{"steady", "moves-before", "moves-during", "moves-after"}
	b.signUp(busy...)
	b.signUp("lowered")
	b.spend(busy, 1, 2, 3)
	b.spend([]string{"lowered"}, 1, 2, 3) // more than loweredLimit

	b.invoices() // all nodes report their counts, so no routine report adjusts an allowance to the lowered limit by chance
	b.changeOwner(1, "lowered", harness.Object{"overrides": []harness.Object{{"policy": "monthly", "limit": loweredLimit}}})
	for node := 1; node <= 3; node++ {
		longtest.WaitUntil(b.T, harness.UsagePatience, "the node has heard of the lowered limit", func() bool {
			res := b.order(node, "lowered")
			return res.Status == http.StatusTooManyRequests && res.Header.Get("X-RateLimit-Limit") == fmt.Sprint(loweredLimit)
		})
	}
	b.changeOwner(1, "moves-before", harness.Object{"anchor_day": newBillingDay})

	moveClock(b.clock, b.Control, b.org, b.backend, b.monthEnd.Add(-12*time.Second))
	b.waitUntil(b.monthEnd.Add(-time.Second))
	leader := b.Leading()
	others := otherNodes(leader)
	b.waitUntil(b.monthEnd.Add(-200 * time.Millisecond))
	finishChange := b.beginBillingDayChange(others[0], "moves-during")
	b.End(syscall.SIGKILL, leader)

	b.waitUntil(b.monthEnd.Add(lateWindow))
	b.spend(busy, others...)
	finishChange()
	b.changeOwner(others[0], "moves-after", harness.Object{"anchor_day": newBillingDay})
	b.spend(busy, others...)
	b.wantAdmitted("lowered", loweredLimit-1, others...) // a dead node may hold 1 % of the limit, or one unit

	b.Start(leader)
	b.wantAdmitted("lowered", loweredLimit, 1, 2, 3)
	b.spend(busy, 1, 2, 3)
	for node := 1; node <= 3; node++ {
		b.order(node, "lowered")
	}
	// With "serve", a node that waits too long for the leader may exceed a quota.
	if got := b.servedInNewMonth("lowered"); got > loweredLimit && !b.serves {
		b.T.Errorf("%d requests have passed a limit of %d", got, loweredLimit)
	}

	ends := b.closeAllPeriods()
	b.wantEnds(ends, "steady", b.plainEnds())
	b.wantEnds(ends, "lowered", b.plainEnds())
	b.wantEnds(ends, "moves-before", b.firstExtended())
	b.wantEnds(ends, "moves-during", b.firstExtended(), b.secondExtended())
	b.wantEnds(ends, "moves-after", b.secondExtended())
}

// changeBillingDayOverMonthEnd begins to change a billing day in one month, and lets the change reach the leader only after the owner's
// first requests in the next month.
func (b *billedCluster) changeBillingDayOverMonthEnd() {
	owners := []string{"steady", "moves"}
	b.signUp(owners...)
	b.spend(owners, 1, 2, 3)
	moveClock(b.clock, b.Control, b.org, b.backend, b.monthEnd.Add(-8*time.Second))
	b.waitUntil(b.monthEnd.Add(-time.Second))
	leader := b.Leading()
	others := otherNodes(leader)
	called, awaited := others[0], others[1]
	defer b.Signal(syscall.SIGCONT, others...) // a paused node cannot stop after a failure

	// The called node reads its clock, and then waits for all nodes' counts. It is paused during that wait.
	b.Signal(syscall.SIGSTOP, awaited)
	b.waitUntil(b.monthEnd.Add(-600 * time.Millisecond))
	finishChange := b.beginBillingDayChange(called, "moves")
	b.waitUntil(b.monthEnd.Add(-100 * time.Millisecond))
	b.Signal(syscall.SIGSTOP, called)
	b.Signal(syscall.SIGCONT, awaited)

	b.waitUntil(b.monthEnd.Add(lateWindow))
	b.spend(owners, leader)
	b.Signal(syscall.SIGCONT, called)
	finishChange()
	b.spend(owners, 1, 2, 3)
	ends := b.closeAllPeriods()
	b.wantEnds(ends, "steady", b.plainEnds())
	b.wantEnds(ends, "moves", b.firstExtended(), b.secondExtended())
}

// loseMajorityOverMonthEnd lets the month end while only one node runs. That node has restarted, so it has heard no other node's clock.
func (b *billedCluster) loseMajorityOverMonthEnd() {
	owners := []string{"steady", "early", "late", "newcomer"}
	b.signUp(owners...)
	b.spend([]string{"steady", "early", "late"}, 1, 2, 3)

	b.End(syscall.SIGKILL, 1, 2, 3)
	b.startWithoutMajority(1)
	b.spendWithoutMajority(1, "steady", "early")
	b.End(syscall.SIGKILL, 1)
	b.clock.Set(b.T, b.monthEnd.Add(-5*time.Second))
	b.startWithoutMajority(1)
	b.waitUntil(b.monthEnd.Add(lateWindow))
	b.spendWithoutMajority(1, "steady", "late", "newcomer")

	b.Start(2, 3)
	b.spend(owners, 1, 2, 3)
	ends := b.closeAllPeriods()
	for _, owner := range []string{"steady", "early", "late"} {
		b.wantEnds(ends, owner, b.plainEnds())
	}
	b.wantEnds(ends, "newcomer", b.plainEnds()[1:])
}

// runReportsOverMonthEnd lets ten expensive requests run while the leader is killed. Five end just before the month does, so that only
// the next leader learns their costs. The others end in the new month.
func (b *billedCluster) runReportsOverMonthEnd() {
	b.signUp("reader")
	b.spend([]string{"reader"}, 1, 2, 3)
	moveClock(b.clock, b.Control, b.org, b.backend, b.monthEnd.Add(-12*time.Second))
	leader := b.Leading()
	var running sync.WaitGroup
	defer running.Wait()
	for i := range 10 {
		running.Go(func() {
			req, _ := http.NewRequest("POST", b.URLs[otherNodes(leader)[i%2]-1]+"/reports", nil)
			req.Header.Set("X-API-Key", b.keys["reader"])
			res, err := (&http.Client{Timeout: time.Minute}).Do(req)
			if err != nil {
				b.T.Error(err)
				return
			}
			defer res.Body.Close()
			if _, err := io.Copy(io.Discard, res.Body); err != nil || res.StatusCode != http.StatusOK {
				b.T.Errorf("a report: got %s, %v", res.Status, err)
			}
		})
	}
	b.waitUntil(b.monthEnd.Add(-300 * time.Millisecond))
	b.End(syscall.SIGKILL, leader)
	for range 5 {
		b.finishReport <- struct{}{}
	}
	b.waitUntil(b.monthEnd.Add(lateWindow))
	close(b.finishReport)
	running.Wait()
	b.Start(leader)
	b.wantEnds(b.closeAllPeriods(), "reader", b.plainEnds()[:1])
}

// otherNodes returns the two nodes of three that are not this node.
func otherNodes(node int) []int { return []int{node%3 + 1, (node+1)%3 + 1} }

// billedCluster is three nodes from `sluice init` with a monthly quota for each owner, in front of an application.
type billedCluster struct {
	harness.Control
	clock        *harness.MovableClock
	serves       bool // on_failure is "serve"
	monthEnd     time.Time
	backend, org string            // the seller's key and organization
	keys         map[string]string // by owner
	finishReport chan struct{}     // lets the application respond to one request for a report

	mu     sync.Mutex
	served map[string][]time.Time // when each owner's requests have reached the application, once for each unit
}

// startBilledCluster starts a cluster in the last hour of a month, in which nodes also reserve units of the next month.
func startBilledCluster(t *testing.T, program, onFailure string) *billedCluster {
	year, month, _ := time.Now().UTC().Date()
	b := &billedCluster{
		clock: &harness.MovableClock{Program: program, File: t.TempDir() + "/ahead"}, serves: onFailure == "serve",
		monthEnd: time.Date(year, month+2, 1, 0, 0, 0, 0, time.UTC), keys: map[string]string{}, served: map[string][]time.Time{},
		finishReport: make(chan struct{}, 10),
	}
	b.clock.Set(t, b.monthEnd.Add(-30*time.Minute))
	app := httptest.NewServer(http.HandlerFunc(b.serve))
	t.Cleanup(app.Close)
	b.Control = harness.Control{Cluster: newClusterWithClock(t, b.clock, "SLUICE_ON_FAILURE="+onFailure, "SLUICE_LIMITS__API_KEY__LIMIT=60000",
		fmt.Sprintf(`SLUICE_ROUTES=[{ name = "orders", path = "/orders", upstreams = [%q], rules = [{ methods = ["*"] }] }, `+
			`{ name = "reports", path = "/reports", upstreams = [%[1]q], rules = [{ methods = ["POST"] }] }]`, app.URL),
		`SLUICE_LIMITS__POLICIES=[{ name = "monthly", by = ["owner"], routes = ["orders", "reports"], window = "month", limit = 10000, `+
			`prices = [{ routes = ["reports"], cost_fields = ["cost"], cost_default = 1 }] }]`,
	), T: t}
	b.InitNodes(t, 3, "")
	key := harness.Response{Body: []byte(b.Operate(t, 1, "key", "create", "backend", "--output", "json",
		"--scope", "api-keys:manage", "--scope", "organizations:read"))}
	b.backend, b.org = key.Field(t, "key"), key.Field(t, "organization_id")
	return b
}

// serve is the application.
func (b *billedCluster) serve(w http.ResponseWriter, r *http.Request) {
	owner := r.Header.Get("X-Auth-Owner")
	if r.URL.Path != "/reports" {
		b.count(owner, 1)
		return
	}
	b.count(owner, reportCost)
	select {
	case <-b.finishReport:
	case <-b.T.Context().Done():
	}
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"cost":%d}`, reportCost)
}

func (b *billedCluster) count(owner string, units int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.served[owner] = append(b.served[owner], slices.Repeat([]time.Time{timeOf(b.clock)}, units)...)
}

// waitUntil waits until the cluster's clock shows a time.
func (b *billedCluster) waitUntil(at time.Time) { <-time.After(at.Sub(timeOf(b.clock))) }

// call repeats a call of the seller's backend while it gets a 503, which an election can cause.
func (b *billedCluster) call(node int, r harness.Request, status int) (res harness.Response) {
	b.T.Helper()
	harness.Eventually(b.T, harness.UsagePatience, r.Method+" "+r.Path, func() (err error) {
		if res, err = harness.Send(b.URLs[node-1], r); res.Status == http.StatusServiceUnavailable {
			return fmt.Errorf("got %v", res)
		}
		return err
	})
	if res.Status != status {
		b.T.Fatalf("%s %s: got %v, want %d", r.Method, r.Path, res, status)
	}
	return res
}

func (b *billedCluster) signUp(owners ...string) {
	b.T.Helper()
	for _, owner := range owners {
		body := harness.Object{"organization_id": b.org, "name": owner, "owner": owner}
		create := harness.Request{Method: "POST", Path: "/api/v1/api-keys", Key: b.backend, Body: body}
		b.keys[owner] = b.call(1, create, http.StatusCreated).Field(b.T, "key")
	}
}

func (b *billedCluster) ownerPatch(owner string, fields harness.Object) harness.Request {
	return harness.Request{Method: "PATCH", Path: "/api/v1/organizations/" + b.org + "/owners/" + owner, Key: b.backend, Body: fields}
}

func (b *billedCluster) changeOwner(node int, owner string, fields harness.Object) {
	b.T.Helper()
	b.call(node, b.ownerPatch(owner, fields), http.StatusOK)
}

// beginBillingDayChange sends the call in the background. A fault may fail it, so finish repeats it. That changes nothing if the owner
// already has the new day.
func (b *billedCluster) beginBillingDayChange(node int, owner string) (finish func()) {
	change := b.ownerPatch(owner, harness.Object{"anchor_day": newBillingDay})
	var first sync.WaitGroup
	first.Go(func() { harness.Send(b.URLs[node-1], change) })
	return func() {
		first.Wait()
		b.call(node, change, http.StatusOK)
	}
}

// order sends one request of an owner through the gateway. The node may refuse it.
func (b *billedCluster) order(node int, owner string) harness.Response {
	b.T.Helper()
	res, err := harness.Send(b.URLs[node-1], harness.Request{Method: "POST", Path: "/orders", Key: b.keys[owner]})
	if !slices.Contains([]int{http.StatusOK, http.StatusTooManyRequests, http.StatusServiceUnavailable}, res.Status) {
		b.T.Fatalf("%s at node%d: got %v, %v", owner, node, res, err)
	}
	return res
}

// spend sends requests until each owner has got five through each of the nodes.
func (b *billedCluster) spend(owners []string, nodes ...int) {
	b.T.Helper()
	for range 5 {
		for _, owner := range owners {
			for _, node := range nodes {
				harness.Eventually(b.T, harness.UsagePatience, fmt.Sprintf("node%d admits %s", node, owner), func() error {
					if res := b.order(node, owner); res.Status != http.StatusOK {
						return fmt.Errorf("got %v", res)
					}
					return nil
				})
			}
		}
	}
}

// startWithoutMajority starts a node that will find no leader.
func (b *billedCluster) startWithoutMajority(node int) {
	b.T.Helper()
	b.StartNode(b.T, node)
	harness.Eventually(b.T, harness.UsagePatience, "the node listens", func() error {
		_, err := harness.Send(b.URLs[node-1], harness.Request{Path: "/livez"})
		return err
	})
}

// spendWithoutMajority requires that the only running node serves the owners or refuses them, as on_failure says.
func (b *billedCluster) spendWithoutMajority(node int, owners ...string) {
	b.T.Helper()
	if b.serves {
		b.spend(owners, node)
		return
	}
	for _, owner := range owners {
		if res := b.order(node, owner); res.Status != http.StatusServiceUnavailable {
			b.T.Errorf("%s without a majority: got %v, want 503", owner, res)
		}
	}
}

// servedBetween returns the application's count of an owner's units. until is not included.
func (b *billedCluster) servedBetween(owner string, from, until time.Time) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, at := range b.served[owner] {
		if !at.Before(from) && at.Before(until) {
			n++
		}
	}
	return n
}

func (b *billedCluster) servedInNewMonth(owner string) int {
	return b.servedBetween(owner, b.monthEnd, b.monthEnd.AddDate(0, 1, 0))
}

// wantAdmitted sends requests to the nodes in turn, until the owner has been served so often in the new month. If that fails, the test
// goes on, because the other owners' invoices do not depend on it.
func (b *billedCluster) wantAdmitted(owner string, want int, nodes ...int) {
	b.T.Helper()
	deadline := time.Now().Add(3 * harness.ReadyWithin)
	for turn, pace := 0, time.Tick(50*time.Millisecond); ; turn++ {
		res := b.order(nodes[turn%len(nodes)], owner)
		got := b.servedInNewMonth(owner)
		if got >= want {
			return
		}
		if time.Now().After(deadline) {
			b.T.Errorf("the nodes %v admit %d requests of %s in the new month, want %d; the last got %v", nodes, got, owner, want, res)
			return
		}
		<-pace
	}
}

// billedPeriod is a row of the list of periods.
type billedPeriod struct {
	Owner       string
	From, Until time.Time
	Spent       int
	InDoubt     int `json:"in_doubt"`
	Closed      bool
}

// invoices reads the periods. A seller bills a period as soon as it is closed, so each closed period must be exact at once.
func (b *billedCluster) invoices() []billedPeriod {
	b.T.Helper()
	res := b.call(1, harness.Request{Path: "/api/v1/organizations/" + b.org + "/usage/periods?policy=monthly", Key: b.backend}, http.StatusOK)
	var list struct{ Data []billedPeriod }
	if err := json.Unmarshal(res.Body, &list); err != nil {
		b.T.Fatalf("%v: %v", res, err)
	}
	var wrong []string
	for _, p := range list.Data {
		served := b.servedBetween(p.Owner, p.From, p.Until)
		exact := p.Spent == served && p.InDoubt == 0
		if p.Closed && !exact {
			wrong = append(wrong, fmt.Sprintf("%+v, but the application has served %d", p, served))
		}
	}
	if len(wrong) > 0 {
		b.T.Fatalf("wrong invoices:\n%s", strings.Join(wrong, "\n"))
	}
	return list.Data
}

// closedInvoices waits until the periods that have ended are closed, and returns all periods.
func (b *billedCluster) closedInvoices() (periods []billedPeriod) {
	b.T.Helper()
	harness.Eventually(b.T, harness.UsagePatience, "the periods that have ended are closed", func() error {
		periods = b.invoices()
		for _, p := range periods {
			if !p.Closed && p.Until.Before(timeOf(b.clock)) {
				return fmt.Errorf("got %+v", p)
			}
		}
		return nil
	})
	return periods
}

// closeAllPeriods checks the invoices that are due, lets all other periods end, and checks again. It returns the ends of each owner's
// periods.
func (b *billedCluster) closeAllPeriods() (ends map[string][]time.Time) {
	b.T.Helper()
	first := b.closedInvoices()
	moveClock(b.clock, b.Control, b.org, b.backend, b.monthEnd.AddDate(0, 2, 1))
	last := b.closedInvoices()
	for _, p := range first {
		if p.Closed && !slices.Contains(last, p) {
			b.T.Errorf("the closed period %+v has changed: got %+v", p, last)
		}
	}
	ends = map[string][]time.Time{}
	billed := map[string]int{}
	for _, p := range last {
		ends[p.Owner] = append(ends[p.Owner], p.Until)
		billed[p.Owner] += p.Spent
	}
	for owner := range b.keys {
		slices.SortFunc(ends[owner], time.Time.Compare)
		if served := b.servedBetween(owner, time.Time{}, timeOf(b.clock)); billed[owner] != served {
			b.T.Errorf("%s is billed for %d requests in all, but the application has served %d", owner, billed[owner], served)
		}
	}
	return ends
}

// plainEnds returns when the two months end if the billing day stays the same.
func (b *billedCluster) plainEnds() []time.Time {
	return []time.Time{b.monthEnd, b.monthEnd.AddDate(0, 1, 0)}
}

// firstExtended returns when the only period ends if the billing day changes in the first month.
func (b *billedCluster) firstExtended() []time.Time {
	return []time.Time{b.monthEnd.AddDate(0, 0, newBillingDay-1)}
}

// secondExtended returns when the two periods end if the billing day changes in the second month.
func (b *billedCluster) secondExtended() []time.Time {
	return []time.Time{b.monthEnd, b.monthEnd.AddDate(0, 1, newBillingDay-1)}
}

// wantEnds requires that an owner's periods end as in one of the lists.
func (b *billedCluster) wantEnds(ends map[string][]time.Time, owner string, lists ...[]time.Time) {
	b.T.Helper()
	if !slices.ContainsFunc(lists, func(want []time.Time) bool { return slices.EqualFunc(ends[owner], want, time.Time.Equal) }) {
		b.T.Errorf("the periods of %s end at %v, want one of %v", owner, ends[owner], lists)
	}
}

// newClusterWithClock is newInitCluster for nodes that have this clock.
func newClusterWithClock(t *testing.T, k *harness.MovableClock, variables ...string) *harness.Cluster {
	t.Helper()
	c := harness.NewInitCluster(t, append(variables, "TEST_CLOCK="+k.File)...)
	c.Program = k.Program
	return c
}

func timeOf(k *harness.MovableClock) time.Time { return time.Now().Add(k.Ahead) }

// moveClock moves the clock of running nodes forward by more than three minutes. A node accepts the jump only after it has seen that of its
// peers. key must be allowed to read the organization's usage.
func moveClock(k *harness.MovableClock, c harness.Control, org, key string, to time.Time) {
	k.Set(c.T, to)
	for i, url := range c.URLs {
		harness.Eventually(c.T, harness.UsagePatience, "the node has the new time", func() error {
			res, err := harness.Send(url, harness.Request{Path: "/api/v1/organizations/" + org + "/usage/top", Key: key}) // since the previous minute
			if err != nil || res.Status != http.StatusOK || res.Field(c.T, "since") < to.Add(-3*time.Minute).Format(time.RFC3339) {
				return fmt.Errorf("got %v, %v", res, err)
			}
			return nil
		})
		c.WaitReadyz(c.T, i+1, harness.UsagePatience)
	}
}

// removeNode removes a running node, and waits for its end.
func removeNode(c harness.Control, node, at int) {
	c.T.Helper()
	c.Run(at, "cluster", "remove", fmt.Sprintf("node%d", node))
	c.Ended(node)
}
