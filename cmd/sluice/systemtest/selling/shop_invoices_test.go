package selling

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// product is what one customer buys under one policy.
type product struct{ customer, policy string }

// shopOrders are the requests of a busy customer. Answers of the model cost less and more than their advance.
var shopOrders = []struct {
	harness.Request
	policy string
	most   int // its cost; a killed request never pays its advance
	status int
}{
	{harness.Request{Path: "/forecast?city=oslo"}, "forecasts", 1, http.StatusOK},
	{chatRequest("Rain?"), "tokens", 4, http.StatusOK},
	{harness.Request{Path: "/forecast?city=atlantis"}, "forecasts", 1, http.StatusBadGateway},
	{chatRequest(strings.Repeat("Rain? ", 70)), "tokens", 73, http.StatusOK},
	{chatRequest(`"`), "tokens", 1, http.StatusBadRequest},
}

func chatRequest(text string) harness.Request {
	return harness.Request{Method: "POST", Path: "/v1/chat/completions", Raw: `{"messages":[{"content":"` + text + `"}]}`}
}

// shopLoad is one customer's parallel requests.
type shopLoad struct {
	answered atomic.Int64
	running  sync.RWMutex // each request holds it for reading
	stop     func()
}

// startLoad keeps a customer busy. If nginx has had to give up a node for a request, failed gets that request's policy and highest cost.
func (s *weatherShop) startLoad(customer string, failed func(policy string, most int)) *shopLoad {
	ctx, cancel := context.WithCancel(s.T.Context())
	var clients sync.WaitGroup
	l := &shopLoad{stop: func() { cancel(); clients.Wait() }}
	s.T.Cleanup(l.stop)
	for _, order := range shopOrders {
		order.Key = oldKey(customer)
		clients.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-pace {
				l.running.RLock()
				res, err := harness.Send(s.front, order.Request)
				switch {
				case err != nil || res.Header.Get("X-Request-Id") == "" || strings.Contains(res.Header.Get("X-Served-By"), ","):
					failed(order.policy, order.most)
				case res.Status == order.status:
					l.answered.Add(1)
				case res.Status != http.StatusServiceUnavailable:
					s.T.Errorf("%s at %s: got %v, want %d", customer, order.Path, res, order.status)
					cancel()
				}
				l.running.RUnlock()
			}
		})
	}
	return l
}

// awaitAnswers waits until a load has got some hundred more answers.
func (s *weatherShop) awaitAnswers(l *shopLoad) {
	s.T.Helper()
	want := l.answered.Load() + 300
	harness.Eventually(s.T, harness.UsagePatience, "the customer gets answers", func() error {
		if n := l.answered.Load(); n < want {
			return fmt.Errorf("%d are missing", want-n)
		}
		return nil
	})
}

// killLeaderUnderLoad kills and restarts the leader. The customer "unlucky" has requests running at that instant. The customer "steady" is
// between two requests, with counts that the node has not reported, so its figures must be exact.
func (s *weatherShop) killLeaderUnderLoad() {
	var mu sync.Mutex
	dead := false // from then on nginx cannot connect, and that must cost nothing
	steady := s.startLoad("steady", func(string, int) {})
	unlucky := s.startLoad("unlucky", func(policy string, most int) {
		mu.Lock()
		defer mu.Unlock()
		if !dead {
			s.cutOff[product{"unlucky", policy}] += most
		}
	})
	s.awaitAnswers(steady)
	leader := s.Leader(s.T)
	steady.between(func() {
		s.Signal(syscall.SIGKILL, leader)
		s.Ended(leader)
	})
	unlucky.between(func() { dead = true })
	s.awaitAnswers(steady)
	s.StartNode(s.T, leader)
	s.WaitReadyz(s.T, leader, harness.UsagePatience)
	s.awaitAnswers(steady)
	steady.stop()
	unlucky.stop()
}

// between calls f while none of the load's requests is running.
func (l *shopLoad) between(f func()) {
	l.running.Lock()
	defer l.running.Unlock()
	f()
}

func (s *weatherShop) moveClock(to time.Time) { moveClock(s.clock, s.Control, s.org, s.key, to) }

// endMonthUnderLoad takes the customers into their next month. Only "nightly" sends requests at midnight.
func (s *weatherShop) endMonthUnderLoad() {
	s.moveClock(s.monthEnd.Add(-time.Hour))
	s.forecasts(oldKey("mover"), "rome", 3, http.StatusTooManyRequests) // the exception has ended
	s.forecasts(oldKey("steady"), "rome", 7, http.StatusOK)
	nightly := s.startLoad("nightly", func(string, int) {})
	s.awaitAnswers(nightly)
	nightly.between(func() {
		s.servedBefore = s.served()
		s.moveClock(s.monthEnd.Add(-6 * time.Second))
	})
	harness.Eventually(s.T, harness.UsagePatience, "the month has ended", func() error {
		if left := s.monthEnd.Sub(timeOf(s.clock)); left > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	s.awaitAnswers(nightly)
	harness.Eventually(s.T, harness.UsagePatience, "the month's invoices are final", func() error {
		for p, months := range s.invoices() {
			if shopCustomers[p.customer] != "" && !months.final {
				return fmt.Errorf("%v has %+v", p, months)
			}
		}
		return nil
	})
	nightly.stop()
	s.forecasts(oldKey("steady"), "rome", 5, http.StatusOK)
}

// served adds up the shop's own log.
func (s *weatherShop) served() map[product]int {
	sums := map[product]int{}
	for line := range strings.Lines(s.read(s.log)) {
		var p product
		var units int
		if _, err := fmt.Sscanf(line, "served %s %s %d", &p.customer, &p.policy, &units); err == nil {
			sums[p] += units
		}
	}
	return sums
}

// invoiced has the units before and after monthEnd. final is about the first month.
type invoiced struct {
	first, second int
	final         bool
}

func (s *weatherShop) invoices() map[product]invoiced {
	all, end := map[product]invoiced{}, s.monthEnd.Format(time.DateOnly)
	for _, line := range strings.Fields(string(harness.Must(s.T, s.back, harness.Request{Path: "/invoices"}, http.StatusOK).Body))[1:] {
		if policy := strings.Split(line, ",")[1]; policy != "forecasts" && policy != "tokens" {
			s.T.Fatalf("an invoice has the line %s, want only forecasts and tokens", line)
		}
		var p product
		var from, until string
		var units, cents int
		var final bool
		if _, err := fmt.Sscan(strings.ReplaceAll(line, ",", " "), &p.customer, &p.policy, &from, &until, &units, &cents, &final); err != nil {
			s.T.Fatalf("%s: %v", line, err)
		}
		months := all[p]
		switch end {
		case until:
			months.first, months.final = units, final
		case from:
			months.second = units
		}
		all[p] = months
	}
	return all
}

// usage returns a product's units in the usage report, and what its quota has counted in the running month.
func (s *weatherShop) usage(p product) (units invoiced, counted int) {
	var report struct {
		Data []struct {
			Day   string
			Units int
		}
		Quotas []struct {
			Policy           string
			Limit, Remaining int
		}
		Gaps []any
	}
	s.get("/usage?by=day&owner="+p.customer+"&policy="+p.policy, &report)
	if len(report.Gaps) > 0 {
		s.T.Errorf("%v: the usage has gaps: %v", p, report.Gaps)
	}
	for _, row := range report.Data {
		if row.Day < s.monthEnd.Format(time.DateOnly) {
			units.first += row.Units
		} else {
			units.second += row.Units
		}
	}
	for _, q := range report.Quotas {
		if q.Policy == p.policy {
			counted = q.Limit - q.Remaining
		}
	}
	return units, counted
}

// checkBooks compares each customer's invoices with the quota, the usage report and the shop's log.
func (s *weatherShop) checkBooks() {
	invoices, served := s.invoices(), s.served()
	for customer := range shopCustomers {
		for policy, imported := range map[string]int{"forecasts": importedForecasts, "tokens": 0} {
			p := product{customer, policy}
			s.checkProduct(p, invoices[p], imported, served[p])
		}
	}
	if strings.Contains(s.read(s.log), "too low") {
		s.T.Error("the periods have gaps")
	}
}

func (s *weatherShop) checkProduct(p product, invoice invoiced, imported, served int) {
	usage, counted := s.usage(p)
	s.T.Logf("%v: invoices %d + %d, imported %d, quota %d, usage %d + %d, served %d, cut off %d",
		p, invoice.first, invoice.second, imported, counted, usage.first, usage.second, served, s.cutOff[p])
	equal := func(what string, got, want, margin int) {
		if got < want-margin || got > want+margin {
			s.T.Errorf("%v: %d units are invoiced, but %s is %d (margin %d)", p, got, what, want, margin)
		}
	}
	first, running, ended := invoice.first-imported, invoice.first, s.servedBefore != nil
	if ended {
		running = invoice.second
	}
	if p.customer != "leaver" { // a deleted owner has no plan, and so no quota
		equal("the quota's count", running, counted, 0)
	}
	equal("what was served", first+invoice.second, served, s.cutOff[p])
	equal("the usage", first+invoice.second, usage.first+usage.second, s.cutOff[p])
	if p.customer == "nightly" {
		// One request of each order can run at midnight. The quota counts it by its beginning, and the usage by its end.
		equal("the second month's usage", invoice.second, usage.second, map[string]int{"forecasts": 1, "tokens": 4 + 73}[p.policy])
	} else if ended {
		equal("the second month's usage", invoice.second, usage.second, 0)
		equal("what was served in the second month", invoice.second, served-s.servedBefore[p], 0)
	}
}
