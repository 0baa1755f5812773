package prepaid_test

import (
	"fmt"
	"math/rand/v2"
	"path"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

func (s *shop) spend(balance string, units int) {
	s.T.Helper()
	s.call("POST", s.hold(balance, 1)+"/settle", object{"cost": units}, 200)
}

func TestRefund_TakesWhatIsLeftToRefund(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, grant := s.funded("owner", "acme")
	whole := object{"refunds": path.Base(grant)}
	s.call("POST", b+"/grants", object{"amount": -25, "reference": "by hand"}, 201)
	s.spend(b, 10)

	apitest.WantFields(t, s.call("POST", b+"/grants", object{"refunds": whole["refunds"], "dry_run": true}, 200), object{"amount": -75, "owed": 10})
	s.call("POST", b+"/grants", object{"refunds": whole["refunds"], "amount": -76, "reference": "too much"}, 422)
	s.call("POST", b+"/grants", object{"refunds": whole["refunds"], "reference": "a part of 0"}, 422)
	s.wantFigures(b, object{"remaining": 65})
	for _, status := range []int{201, 200} {
		apitest.WantFields(t, s.call("POST", b+"/grants", whole, status), object{"amount": -75, "owed": 10})
		s.wantFigures(b, object{"remaining": 0, "owed": 10, "withdrawn": 100})
	}
	s.call("POST", b+"/grants", object{"refunds": whole["refunds"], "amount": -1, "reference": "again"}, 409)
	s.call("POST", b+"/grants", object{"refunds": whole["refunds"], "amount": -1, "reference": "first"}, 422)
}

func TestRefund_Refusals(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, grant := s.funded("owner", "acme")
	id := path.Base(grant)
	_, foreign := s.funded("owner", "globex")
	for field, body := range map[string]object{
		"refunds":    {"refunds": path.Base(foreign)},
		"amount":     {"refunds": id, "amount": 5, "reference": "r"},
		"reference":  {"refunds": id, "amount": -5},
		"expires_at": {"refunds": id, "expires_at": "2099-01-01T00:00:00Z"},
		"dry_run":    {"amount": 5, "reference": "r", "dry_run": true},
	} {
		if got := s.Fields(s.Send("POST", "/api/v1"+b+"/grants", s.backend, body)); len(got) != 1 || !got[field] {
			t.Errorf("%v: the response names %v, want %s", body, got, field)
		}
	}
	s.call("POST", b+"/grants", object{"amount": 100, "reference": "first "}, 422)
	s.Cluster.SetLevel(state.Level15)
	s.call("POST", b+"/grants", object{"refunds": id}, 409)
	s.wantFigures(b, object{"remaining": 100})

	// These are the steps of a refund under 0.15.0.
	s.spend(b, 30)
	s.call("DELETE", grant, nil, 204)
	s.call("POST", b+"/grants", object{"amount": -30, "reference": "used"}, 201)
	s.Cluster.SetLevel(state.Level)
	s.call("POST", b+"/grants", object{"refunds": id}, 409)
	s.wantFigures(b, object{"owed": 30})
}

func TestRefund_APartComesFromItsOwnGrant(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	expiring := idOf(s.call("POST", b+"/grants", object{"amount": 60, "reference": "trial", "expires_at": s.Clock.Now().Add(time.Minute)}, 201))
	s.call("POST", b+"/grants", object{"refunds": expiring, "amount": -20, "reference": "part"}, 201)
	s.Clock.Advance(2 * time.Minute)
	s.wantFigures(b, object{"remaining": 100, "expired": 40})
}

// payment is a grant in the model.
type payment struct {
	whole                  bool // a refund without an amount has taken the rest
	id                     string
	amount, left, refunded int
	lapsed                 int // expired unused, and not yet refunded
	expires                time.Time
}

// books is a simple model of a balance. Payments are in the order in which they are spent.
type books struct {
	payments []*payment
	owed     int
}

func (p *payment) take(units int) (rest int) {
	taken := min(units, p.left)
	p.left -= taken
	return units - taken
}

func (m *books) remaining() (units int) {
	for _, p := range m.payments {
		units += p.left
	}
	return units
}

// withdraw takes from the payments that are spent last. Only a plain withdrawal counts as their refund.
func (m *books) withdraw(units int, plain bool) {
	for i := range m.payments {
		p := m.payments[len(m.payments)-1-i]
		rest := p.take(units)
		if plain {
			p.refunded += units - rest
		}
		units = rest
	}
	m.owed += units
}

func (m *books) refund(p *payment, units int) {
	lapsed := min(units, p.lapsed)
	p.refunded, p.lapsed = p.refunded+units, p.lapsed-lapsed
	m.withdraw(p.take(units-lapsed), false)
}

func TestRefund_AgreesWithAModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s, random := openShop(t, policy.ByOwner), rand.New(rand.NewPCG(seed, 1))
			b := "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", "owner": "acme"}, 201))
			var m books
			spent := 0
			refund := func(p *payment, body object, units int) {
				body["refunds"] = p.id
				switch {
				case p.whole && body["amount"] == nil:
					s.call("POST", b+"/grants", body, 200)
				case p.refunded == p.amount:
					s.call("POST", b+"/grants", body, 409)
				case units > p.amount-p.refunded:
					s.call("POST", b+"/grants", body, 422)
				default:
					m.refund(p, units)
					p.whole = body["amount"] == nil
					for _, status := range []int{201, 200} {
						apitest.WantFields(t, s.call("POST", b+"/grants", body, status), object{"amount": -units})
					}
				}
			}
			unnamed := 0 // what plain withdrawals have taken beyond the payments
			for step := range 30 {
				units, reference := 1+random.IntN(60), fmt.Sprint("step ", step)
				switch kind := random.IntN(10); {
				case kind < 3 || len(m.payments) == 0:
					p := &payment{amount: 2 * units, expires: s.Clock.Now().Add(4 * time.Minute)}
					p.id = idOf(s.call("POST", b+"/grants", object{"amount": p.amount, "reference": reference, "expires_at": p.expires}, 201))
					paid := min(m.owed, p.amount)
					p.left, m.owed, m.payments = p.amount-paid, m.owed-paid, append(m.payments, p)
				case kind < 5 && m.remaining() > 0:
					s.spend(b, units)
					spent += units
					for _, p := range m.payments {
						units = p.take(units)
					}
					m.owed += units
				case kind < 6:
					s.call("POST", b+"/grants", object{"amount": -units, "reference": reference}, 201)
					unnamed += max(units-m.remaining(), 0)
					m.withdraw(units, true)
				case kind < 7:
					s.Clock.Advance(150 * time.Second)
					for _, p := range m.payments {
						if !p.expires.After(s.Clock.Now()) {
							p.lapsed, p.left = p.lapsed+p.left, 0
						}
					}
				case kind < 9:
					refund(m.payments[random.IntN(len(m.payments))], object{"amount": -units, "reference": reference}, units)
				default:
					p := m.payments[random.IntN(len(m.payments))]
					refund(p, object{}, p.amount-p.refunded)
				}
				s.wantFigures(b, object{"remaining": m.remaining(), "owed": m.owed})
			}
			// With all money back, the customer has no credits, and owes exactly what was served or withdrawn beyond the payments.
			for _, p := range m.payments {
				refund(p, object{}, p.amount-p.refunded)
			}
			s.wantFigures(b, object{"remaining": 0, "owed": spent + unnamed})
		})
	}
}
