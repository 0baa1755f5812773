package netfault

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

const balanceTable = "[[limits.policies]]\nname = \"credits\"\nalgorithm = \"balance\"\nby = [\"check\"]\n"

// balance is the balance of a check key.
type balance struct{ id, key string }

func (l *load) allBalances() []balance {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.balances
}

// post sends a call with the payer's key.
func (l *load) post(to target, path string, body map[string]any, out any) int {
	return l.call(to, request{method: http.MethodPost, path: "/api/v1/" + path, key: l.payer.secret, body: body}, out)
}

// postTwice sends a write that must count once to two nodes.
func (l *load) postTwice(pick int, path string, body map[string]any) checker.Effect {
	effect := checker.None
	for i := range 2 {
		switch status := l.post(l.target(pick+i), path, body, nil); {
		case status/100 == 2:
			effect = checker.Done
		case effect == checker.None && (status == checker.Unknown || status/100 == 5):
			effect = checker.Maybe
		}
	}
	return effect
}

// topUp makes a new balance now and then, and in between adds a little to a recent one. It grants less than pay asks for.
func (l *load) topUp(rng *rand.Rand) {
	var renewAt time.Time
	for wait := time.Duration(0); l.pause(wait); wait = 4 * time.Second {
		if time.Now().Before(renewAt) {
			all := l.allBalances()
			l.grant(all[recent(rng, len(all), 0.7)], 10, rng.IntN(60))
			continue
		}
		var made struct{ ID string }
		key := unique("customer")
		if l.post(l.target(rng.Int()), "balances", map[string]any{"policy": "credits", "key": key}, &made) == http.StatusCreated {
			b := balance{made.ID, key}
			l.mu.Lock()
			l.balances, renewAt = append(l.balances, b), time.Now().Add(25*time.Second)
			l.mu.Unlock()
			l.grant(b, 120, rng.IntN(60))
		}
	}
}

func (l *load) grant(b balance, amount int64, pick int) {
	seen, index := checker.Grant{Span: checker.Span{Call: time.Now()}, Balance: b.id, Amount: amount}, 0
	l.record(func(h *checker.History) { index, h.Grants = len(h.Grants), append(h.Grants, seen) })
	seen.Effect = l.postTwice(pick, "balances/"+b.id+"/grants", map[string]any{"amount": amount, "reference": unique("order")})
	seen.Return = time.Now()
	l.record(func(h *checker.History) { h.Grants[index] = seen })
}

// pay spends from recent balances at any node, mostly with checks and sometimes with holds.
func (l *load) pay(rng *rand.Rand) {
	for l.pause(time.Second / 6) {
		if all := l.allBalances(); len(all) > 0 {
			b, cost, pick, pay := all[recent(rng, len(all), 0.7)], 1+rng.Int64N(3), rng.IntN(60), l.payByCheck
			if rng.IntN(6) == 0 {
				pay = l.payByHold
			}
			l.all.Go(func() { pay(b, cost, pick) })
		}
	}
}

func (l *load) recordPayment(seen checker.Payment, send func() checker.Effect) {
	var index int
	seen.Call = time.Now()
	l.record(func(h *checker.History) { index, h.Payments = len(h.Payments), append(h.Payments, seen) })
	seen.Effect = send()
	seen.Return = time.Now()
	l.record(func(h *checker.History) { h.Payments[index] = seen })
}

func (l *load) payByCheck(b balance, cost int64, pick int) {
	l.recordPayment(checker.Payment{Balance: b.id, Cost: cost}, func() checker.Effect {
		var verdict struct{ Allowed bool }
		switch status := l.post(l.target(pick), "limits/check", map[string]any{"policy": "credits", "key": b.key, "cost": cost}, &verdict); {
		case status == checker.Unknown:
			return checker.Maybe
		case verdict.Allowed:
			return checker.Done
		}
		return checker.None
	})
}

// payByHold takes a hold at one node, and settles it at the next two. If that fails, the hold expires.
func (l *load) payByHold(b balance, cost int64, pick int) {
	var hold struct{ ID string }
	if l.post(l.target(pick), "balances/"+b.id+"/holds", map[string]any{"amount": cost + 2, "ttl_seconds": 5}, &hold) == http.StatusCreated {
		l.recordPayment(checker.Payment{Balance: b.id, Cost: cost, Held: true}, func() checker.Effect {
			return l.postTwice(pick+1, "holds/"+hold.ID+"/settle", map[string]any{"cost": cost})
		})
	}
}

func (l *load) readStatement(b balance, at target) (checker.Statement, error) {
	seen := checker.Statement{Span: checker.Span{Call: time.Now()}, Node: at.name}
	if status := l.call(at, request{path: "/api/v1/balances/" + b.id, key: l.payer.secret}, &seen); status != http.StatusOK {
		return seen, fmt.Errorf("read %s at %s: status %d", b.id, at.name, status)
	}
	seen.Return = time.Now()
	l.record(func(h *checker.History) { h.Statements = append(h.Statements, seen) })
	return seen, nil
}

func (l *load) readStatements(at target) error {
	for _, b := range l.allBalances() {
		if _, err := l.readStatement(b, at); err != nil {
			return err
		}
	}
	return nil
}

// spendRests spends what is left of each balance in one request. It returns nil if nothing was left or held.
func (l *load) spendRests() (problems error) {
	for i, b := range l.allBalances() {
		s, err := l.readStatement(b, l.target(i))
		if err != nil {
			return err
		}
		if s.Remaining > 0 {
			l.payByCheck(b, s.Remaining, i)
		}
		if s.Remaining > 0 || s.Held > 0 || !s.Complete {
			problems = errors.Join(problems, fmt.Errorf("got %+v", s))
		}
	}
	return problems
}

func balanceSummary(h *checker.History) string {
	effects := map[checker.Effect]int{}
	for _, p := range h.Payments {
		effects[p.Effect]++
	}
	return fmt.Sprintf("%d grants; payments: %d done, %d refused, %d unknown; %d statements; %d streams with a slot",
		len(h.Grants), effects[checker.Done], effects[checker.None], effects[checker.Maybe], len(h.Statements), len(h.Streams))
}
