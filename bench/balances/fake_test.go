package balances

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"sync"
	"testing"
	"time"

	"sluice/bench/load"
)

// fake is a cluster with one balance, and with one flaw or none.
type fake struct {
	flaw     string
	upstream http.Handler

	mu        sync.Mutex
	st        statement
	grantedAt time.Time
	settled   map[string]bool
	down      map[string]bool // by target
	billed    map[string]bool // whether a connection's last check was, by the client's address
	slots     int             // in use

	cpu, waits, items int
}

// startFake returns a small session at three nodes of a fake.
func startFake(t *testing.T, trial, flaw string) *session {
	f := &fake{flaw: flaw, st: statement{Complete: true}, settled: map[string]bool{}, down: map[string]bool{}, billed: map[string]bool{}}
	o := &Trials{
		Names: []string{trial}, Token: "token", Organization: "org", Upstream: "127.0.0.1:0", Fault: f.fault,
		Duration: 300 * time.Millisecond, Connections: 3, Timeout: time.Minute, Progress: func(string) {},
	}
	for range 3 {
		server := httptest.NewServer(f)
		t.Cleanup(server.Close)
		o.Targets, o.Operators = append(o.Targets, server.URL), append(o.Operators, load.Operator{Get: f.metrics})
	}
	s, err := newSession(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.close)
	f.mu.Lock()
	defer f.mu.Unlock()
	s.amount, s.clients, f.upstream = 10_000, 9, s.upstream
	return s
}

// by returns n if the fake has this flaw, and otherwise 0.
func (f *fake) by(flaw string, n int64) int64 {
	if f.flaw == flaw {
		return n
	}
	return 0
}

func (f *fake) left() int64 { return f.st.Granted - f.st.Spent - f.st.InDoubt }

func (f *fake) fault(_ context.Context, action Action, target string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down[target] = action != Start; action == Kill || action == CutPower {
		f.st.Spent += f.by("charges twice", 1) - f.by("forgets a charge", 1)
		f.st.InDoubt += f.by("loses 700 units", 700) + f.by("loses 701 units", 701)
		f.slots += int(f.by("leaks a slot", 1))
	}
	return nil
}

func (f *fake) metrics(context.Context, string) ([]byte, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fmt.Appendf(nil, "\n%s %d\n%s %d\n%s %d\n", cpuMetric, f.cpu, waitsMetric, f.waits, itemsMetric, f.items), nil
}

func (f *fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	status, body := f.decide(r)
	died := r.URL.Path == "/livez" && !f.billed[r.RemoteAddr]
	f.mu.Unlock()
	if died {
		panic(http.ErrAbortHandler)
	}
	if status != 0 {
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(body)
		return
	}
	if f.upstream.ServeHTTP(w, r); r.URL.Path == slotsPath {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.slots--
	}
}

// decide returns the status 0 if the upstream answers.
func (f *fake) decide(r *http.Request) (status int, answer any) {
	var body struct{ Amount, Cost int64 }
	text, _ := io.ReadAll(r.Body)
	json.Unmarshal(text, &body)
	switch name := path.Base(r.URL.Path); {
	case f.down["http://"+r.Host]:
		return http.StatusServiceUnavailable, nil
	case name == "grants":
		f.st.Granted, f.grantedAt = f.st.Granted+body.Amount+f.by("grants too much", 1), time.Now()
	case name == "settle" && (!f.settled[r.URL.Path] || f.flaw == "settles twice"):
		f.settled[r.URL.Path], f.st.Spent = true, f.st.Spent+body.Cost
	case name == "slots" && f.slots >= slotLimit+int(f.by("has more slots", 50)):
		return http.StatusTooManyRequests, nil
	case name == "slots":
		f.slots++
		return 0, nil
	case r.Header.Get("X-Forwarded-Uri") == ratePath:
		f.cpu += 10
	case name == "credits", r.Header.Get("X-Forwarded-Uri") == creditsPath:
		return f.spend(r, name == "credits")
	case path.Dir(r.URL.Path) == "/api/v1/balances":
		st := f.st
		st.Held = f.by("leaks a hold", 1)
		st.Remaining = f.left() - st.Held + f.by("adds up wrongly", 1)
		return http.StatusOK, st
	}
	return http.StatusOK, object{"id": "bal_" + rand.Text(), "key": "key", "hold_id": "hold", "leader": true}
}

func (f *fake) spend(r *http.Request, streamed bool) (status int, answer any) {
	cost, _ := strconv.ParseInt(r.FormValue("cost")+r.FormValue("tokens"), 10, 64)
	need, status := max(cost, 1), http.StatusOK
	if streamed {
		need, status = streamHold, 0
	}
	if f.flaw == "asks the log each time" {
		f.cpu, f.waits, f.items = f.cpu+2, f.waits+1, f.items+100
	}
	late := f.flaw == "learns of grants late" && time.Since(f.grantedAt) < 2*topUpWithinMillis*time.Millisecond
	if f.cpu += 11; late || need > f.left()+f.by("overspends", 1)-f.by("strands a unit", 1) {
		return http.StatusPaymentRequired, object{"code": "insufficient_balance"}
	}
	bills := f.flaw != "dies before its first billing" || len(f.billed) > 0
	f.billed[r.RemoteAddr] = bills
	if bills {
		f.st.Spent += max(cost, 1, f.by("charges the hold", need))
	}
	return status, nil
}
