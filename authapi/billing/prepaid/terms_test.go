package prepaid_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/limiter/quota/balance"
	"sluice/raftfsm/state"
)

// openOn27December returns a shop whose backend also manages owners, and a key of the owner acme.
func openOn27December(t *testing.T) (s *shop, key string) {
	s = openShop(t, policy.ByOwner)
	s.backend, key = s.key(object{}), s.key(object{"owner": "acme"})
	s.goTo("2030-12-27")
	return s, key
}

func (s *shop) goTo(date string) {
	at, err := time.Parse(time.DateOnly, date)
	if err != nil {
		s.T.Fatal(err)
	}
	s.Clock.Advance(at.Add(12 * time.Hour).Sub(s.Clock.Now()))
}

func (s *shop) setOwner(fields object) {
	s.T.Helper()
	s.call("PATCH", "/organizations/"+s.ada.Org+"/owners/acme", fields, 200)
}

func (s *shop) subscribe(refill object, status int) (path string) {
	s.T.Helper()
	return "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", "owner": "acme", "refill": refill}, status))
}

// wantRefill checks that a balance's only grant has this rest, and expires at this hour in UTC.
func (s *shop) wantRefill(path, want string) {
	s.T.Helper()
	var got []string
	for _, g := range s.call("GET", path, nil, 200)["grants"].([]any) {
		got = append(got, fmt.Sprintf("%v until %.13s", g.(object)["remaining"], g.(object)["expires_at"]))
	}
	if len(got) != 1 || got[0] != want {
		s.T.Errorf("the grants are %q, want %s", got, want)
	}
}

func TestRefill_FollowsTheOwnersCalendar(t *testing.T) {
	t.Parallel()
	s, key := openOn27December(t)
	s.setOwner(object{"anchor_day": 27})
	b := s.subscribe(object{"amount": 500, "window": "month"}, 201)
	s.Want(s.VerifyBearer(key), 200, "")
	s.wantRefill(b, "499 until 2031-01-27T00")
	s.setOwner(object{"time_zone": "Europe/Berlin"})
	s.wantRefill(b, "499 until 2031-01-26T23")
	s.setOwner(object{"anchor_day": 15})
	s.setOwner(object{"anchor_day": 3})
	s.goTo("2031-02-01")
	s.wantRefill(b, "499 until 2031-02-02T23")
	s.goTo("2031-02-03")
	s.wantRefill(b, "500 until 2031-03-02T23")

	s.subscribe(object{"amount": 500, "window": "month", "anchor_day": 5}, 200)
	s.setOwner(object{"anchor_day": 20})
	s.wantRefill(b, "500 until 2031-03-05T00")
	s.wantFigures(b, object{"granted": 1000})
}

func TestRefill_APeriodGetsItsHighestAmountOnce(t *testing.T) {
	t.Parallel()
	s, _ := openOn27December(t)
	b := "/balances/" + idOf(s.call("POST", "/balances", object{"policy": "credits", "owner": "acme"}, 201))
	for _, amount := range []int{500, 800, 100, 800} {
		s.subscribe(object{"amount": amount, "window": "month"}, 200)
	}
	s.wantRefill(b, "800 until 2031-01-01T00")
	for _, settleFirst := range []bool{true, false} {
		settle := s.hold(b, 100) + "/settle"
		s.call("PATCH", b, object{"refill": nil}, 200)
		s.call("POST", b+"/clear", nil, 200)
		if settleFirst {
			s.call("POST", settle, object{"cost": 100}, 200)
		}
		s.subscribe(object{"amount": 800, "window": "month"}, 200)
		s.call("POST", settle, object{"cost": 100}, 200)
	}
	s.wantRefill(b, "600 until 2031-01-01T00")
}

func TestRefill_AYearBeginsOnTheBillingDay(t *testing.T) {
	t.Parallel()
	s, key := openOn27December(t)
	s.setOwner(object{"anchor_day": 27})
	b := s.subscribe(object{"amount": 500, "window": "year"}, 201)
	s.goTo("2031-06-01")
	s.subscribe(object{"amount": 600, "window": "year", "anchor_day": 27}, 200)
	s.wantRefill(b, "600 until 2031-12-27T00")
	s.goTo("2032-03-01")
	s.Want(s.VerifyBearer(key), 200, "")
	s.wantRefill(b, "599 until 2032-12-27T00")
	s.call("PATCH", b, object{"refill": nil}, 200)
	s.call("POST", b+"/clear", nil, 200)
	s.subscribe(object{"amount": 50, "window": "month"}, 200)
	s.wantRefill(b, "50 until 2032-03-27T00")
}

func TestGrants_RefundsAndChargebacks(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, _ := s.funded("owner", "acme")
	second := b + "/grants/" + idOf(s.call("POST", b+"/grants", object{"amount": 100, "reference": "second"}, 201))
	hold := s.hold(b, 40)
	s.call("DELETE", second, object{"amount": 50}, 400)
	s.call("DELETE", second, nil, 204)
	s.call("POST", hold+"/settle", object{"cost": 40}, 200)
	s.wantFigures(b, object{"withdrawn": 100, "remaining": 60})

	refund := object{"amount": -25, "reference": "refund"}
	apitest.WantFields(t, s.call("POST", b+"/grants", refund, 201), object{"amount": -25, "remaining": 0})
	s.call("DELETE", b+"/grants/"+idOf(s.call("POST", b+"/grants", refund, 200)), nil, 409)
	s.call("POST", b+"/grants", object{"amount": -75, "reference": "chargeback"}, 201)
	s.wantFigures(b, object{"granted": 200, "spent": 40, "withdrawn": 200, "owed": 40, "remaining": 0})
	for i, status := range []int{201, 200} {
		s.call("POST", b+"/grants", object{"amount": 50, "reference": "third", "expires_at": s.Clock.Now().AddDate(1, 0, i)}, status)
	}
	s.wantFigures(b, object{"owed": 0, "remaining": 10})
}

func TestGrants_WithOneExpiryHaveNoBound(t *testing.T) {
	t.Parallel()
	s := openShop(t, policy.ByOwner)
	b, last := s.funded("owner", "acme")
	for i := range balance.MaxOpen + 5 {
		g := s.call("POST", b+"/grants", object{"amount": 100, "reference": fmt.Sprint(i)}, 201)
		apitest.WantFields(t, g, object{"remaining": 100})
		last = b + "/grants/" + idOf(g)
	}
	s.call("DELETE", last, nil, 204)
	s.call("DELETE", last, nil, 204)
	s.wantFigures(b, object{"granted": 7000, "withdrawn": 100, "remaining": 6900})
}

func TestRefill_AnotherWindowSaysWhenItBegins(t *testing.T) {
	t.Parallel()
	ends := map[string]string{"day": "2030-12-28", "week": "2030-12-30", "month": "2031-01-01", "year": "2031-01-01"}
	for from, end := range ends {
		for to := range ends {
			t.Run(from+" to "+to, func(t *testing.T) {
				t.Parallel()
				s, _ := openOn27December(t)
				b := s.subscribe(object{"amount": 300, "window": from}, 201)
				next := object{"refill": object{"amount": 1200, "window": to}}
				want := func(got object, begins string, remaining float64) {
					t.Helper()
					at, _ := got["refill_begins_at"].(string)
					if date, _, _ := strings.Cut(at, "T"); date != begins || got["remaining"] != remaining {
						t.Errorf("got %v, want the beginning %q and %v remaining", got, begins, remaining)
					}
				}
				if from == to {
					want(s.call("PATCH", b, next, 200), "", 1200)
					return
				}
				want(s.call("PATCH", b, next, 200), end, 300)
				want(s.call("PATCH", b, next, 200), end, 300)
				want(s.call("PATCH", b, object{"refill": nil}, 200), "", 300)
				want(s.call("PATCH", b, next, 200), "", 1500)

				want(s.call("PATCH", b, object{"refill": object{"amount": 7, "window": from}}, 200), ends[to], 1500)
				s.goTo("2031-01-01")
				want(s.call("GET", b, nil, 200), "", 7)
			})
		}
	}
}

func TestGrants_AWithdrawalNamesWhatItTook(t *testing.T) {
	t.Parallel()
	for level, want := range map[uint64]string{state.Level11: "", state.Level12: "100 of first, 30 of trial, "} {
		s := openShop(t, policy.ByOwner)
		s.Cluster.SetLevel(level)
		b, _ := s.funded("owner", "acme")
		s.call("POST", b+"/grants", object{"amount": 60, "reference": "trial", "expires_at": s.Clock.Now().AddDate(1, 0, 0)}, 201)
		refund := object{"amount": -130, "reference": "refund"}
		answers := []any{s.call("POST", b+"/grants", refund, 201), s.call("POST", b+"/grants", refund, 200)}
		for _, e := range s.call("GET", b+"/entries", nil, 200)["data"].([]any) {
			if e.(object)["reference"] == "refund" {
				answers = append(answers, e)
			}
		}
		for _, answer := range answers {
			parts, _ := answer.(object)["taken_from"].([]any)
			var got strings.Builder
			for _, p := range parts {
				fmt.Fprintf(&got, "%v of %v, ", p.(object)["amount"], p.(object)["reference"])
			}
			if got.String() != want || len(answers) != 3 {
				t.Errorf("level %d: got %q in %d answers, want %q in 3", level, got.String(), len(answers), want)
			}
		}
	}
}

// However a payment's grant has ended, a full refund leaves the other credits, less all that the customer has spent.
func TestGrants_AFullRefundUndoesOnePayment(t *testing.T) {
	t.Parallel()
	for _, spent := range []int{0, 25, 60, 75} {
		for _, expired := range []bool{false, true} {
			t.Run(fmt.Sprint(spent, " spent, expired ", expired), func(t *testing.T) {
				t.Parallel()
				s, _ := openOn27December(t)
				b, _ := s.funded("owner", "acme")
				grant := idOf(s.call("POST", b+"/grants", object{"amount": 60, "reference": "paid", "expires_at": "2031-01-01T00:00:00Z"}, 201))
				s.call("POST", s.hold(b, 5)+"/settle", object{"cost": spent}, 200)
				if expired {
					s.goTo("2031-01-02")
				}
				s.call("DELETE", b+"/grants/"+grant, nil, 204)
				var used []float64
				for _, e := range s.call("GET", b+"/entries", nil, 200)["data"].([]any) {
					if units, ok := e.(object)["used"].(float64); ok && e.(object)["grant_id"] == grant {
						used = append(used, units)
					}
				}
				if len(used) != 1 {
					t.Fatalf("the grant's entries show %v as used, want one figure", used)
				}
				if used[0] > 0 {
					s.call("POST", b+"/grants", object{"amount": -used[0], "reference": "refund"}, 201)
				}
				s.wantFigures(b, object{"remaining": 100 - spent, "owed": 0})
			})
		}
	}
}
