package prepaid_test

import (
	"testing"
	"time"

	"sluice/authapi/policy"
	"sluice/raftfsm/state"
)

// Each command is dated on one day, and reaches the log two days later.
func TestDates_ACommandWaitsForTheRefill(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	daily := object{"amount": 1000, "window": "day"}
	balance := "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", "owner": "acme", "refill": daily}, 201))
	delay := func(command uint16) { s.Cluster.BeforeNext(command, func() { s.Clock.Advance(48 * time.Hour) }) }

	s.call("POST", balance+"/grants", object{"amount": -2400, "reference": "chargeback"}, 201)
	delay(state.TypeChangeBalance)
	for _, status := range []int{201, 200} {
		if got := s.call("POST", balance+"/grants", object{"amount": 5000, "reference": "pay_1"}, status)["remaining"]; got != 5000.0 {
			t.Errorf("the purchase has %v left, want 5000", got)
		}
	}
	s.wantFigures(balance, object{"remaining": 5600.0})

	delay(state.TypeChangeHold)
	s.call("POST", s.hold(balance, 1000)+"/settle", object{"cost": 1000}, 200)
	s.wantFigures(balance, object{"remaining": 5000.0})

	// The hold has no refill to expire, so the next one pays before the purchase, and the present one stays whole.
	hold := s.hold(balance, 300)
	delay(state.TypeChangeHold)
	s.call("POST", hold+"/settle", object{"cost": 300}, 200)
	s.wantFigures(balance, object{"remaining": 6000.0, "spent": 1300.0})

	delay(state.TypeChangeBalance)
	s.call("PATCH", balance, object{"refill": nil}, 200)
	s.wantFigures(balance, object{"remaining": 6000.0, "refill": nil})
}

// The refill pays a debt, so the balance is empty in every period.
func TestDates_ADeletionWaitsToo(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	daily := object{"amount": 1000, "window": "day"}
	balance := "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", "owner": "acme", "refill": daily}, 201))
	s.call("DELETE", balance, nil, 409)
	s.call("POST", balance+"/grants", object{"amount": -9000, "reference": "chargeback"}, 201)
	s.Cluster.BeforeNext(state.TypeChangeBalance, func() { s.Clock.Advance(48 * time.Hour) })
	s.call("DELETE", balance, nil, 204)
}
