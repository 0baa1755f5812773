package checker

import (
	"testing"
	"time"
)

// TestCheck_Excess spends some units at second 3, and finds the most that may follow at a later second.
func TestCheck_Excess(t *testing.T) {
	minute, short := Limit{Algorithm: Fixed, Units: 60, Window: time.Minute}, Limit{Algorithm: Sliding, Units: 60, Window: 32 * time.Second}
	tokens := Limit{Algorithm: TokenBucket, Units: 1, Window: time.Minute, Burst: 60}
	month := Limit{Algorithm: Fixed, Units: 60, Window: Month, Quota: true}
	down, cut, loss := fault(Down, "a", 10, 20), fault(CutOff, "a", 10, 20), fault(DataLost, "a", 10, 20)
	const share = 20 + 1 // with rounding
	for _, c := range []struct {
		name   string
		limit  Limit
		faults []Fault
		spent  int64
		second float64
		most   int64
	}{
		{"no fault", minute, nil, 60, 15, 0},
		{"before a loss", minute, []Fault{loss}, 60, 9, 0},
		{"a node is down", minute, []Fault{down}, 60, 15, share},
		{"it is back", minute, []Fault{down}, 60, 25, 0},
		{"it is back without its short windows", short, []Fault{down}, 60, 25, share},
		{"it is killed again", minute, []Fault{down, fault(Down, "a", 30, 40)}, 60, 35, share},
		{"both sides of a partition", minute, []Fault{cut}, 60, 15, share + 40},
		{"the link flaps", minute, []Fault{cut, fault(CutOff, "a", 30, 40)}, 60, 35, share + 40},
		{"a loss", minute, []Fault{loss}, 60, 50, share},
		{"two losses", minute, []Fault{loss, fault(DataLost, "a", 30, 40)}, 60, 50, 2 * share},
		{"the window after a loss", minute, []Fault{loss}, 60, 61, 60},
		{"a bucket that is newer than the loss", minute, []Fault{fault(DataLost, "a", 0, 1)}, 60, 15, 0},
		{"the shares may be unequal", minute, []Fault{fault(Joining, "b", 0, 1), down}, 60, 15, 60},
		{"a loss slides out", short, []Fault{fault(DataLost, "a", -22, -21)}, 60, 15, share},
		{"it is still in the window", short, []Fault{fault(DataLost, "a", 0, 1)}, 60, 15, share},
		{"it has slid out before", short, []Fault{fault(DataLost, "a", -50, -49)}, 60, 15, 0},
		{"a token bucket", tokens, []Fault{down}, 60, 15, share},
		{"a lost share of tokens is refilling", tokens, []Fault{fault(DataLost, "a", 0, 1)}, 60, 15, share},
		{"it is full again", tokens, []Fault{fault(DataLost, "a", -4000, -3999)}, 60, 15, 0},
		{"the rest of a quota", month, []Fault{cut}, 50, 15, 20},
		{"a quota that was used up", month, []Fault{cut}, 60, 15, 0},
		{"a quota after a loss", month, []Fault{loss}, 50, 25, 10},
	} {
		c.limit.Name = "l"
		h := History{Serve: true, Members: three, Faults: c.faults, Limits: []Limit{c.limit}}
		h.Requests = []Request{admit(c.spent, 3, 3), admit(c.most, c.second, c.second)}
		wantViolation(t, c.name, h, LimitExceeded, false)
		h.Requests[1].Cost++
		wantViolation(t, c.name+", and one unit more", h, LimitExceeded, true)
		h.Serve, h.Requests[1].Cost = false, 61-c.spent
		wantViolation(t, c.name+", with refuse", h, LimitExceeded, c.second < 60)
	}
}

func TestCheck_LateDraw(t *testing.T) {
	h := History{Serve: true, Limits: []Limit{{Name: "l", Algorithm: Fixed, Units: 60, Window: Month, Quota: true}}}
	h.Requests = []Request{admit(1, 3, 4.5), admit(60, 5, 5)}
	wantViolation(t, "the log was late", h, LimitExceeded, false)
	h.Requests[0].Return = at(3.2)
	wantViolation(t, "the log was in time", h, LimitExceeded, true)
}

func TestCheck_KeysInDoubt(t *testing.T) {
	for _, c := range []struct {
		name, node    string
		revoked, used float64
		wrong         bool
	}{
		{"the node that is cut off", "a", 11, 30, false},
		{"it knew of the revocation", "a", 5, 30, true},
		{"it has recovered", "a", 11, 42, true},
		{"another node", "b", 11, 30, true},
		{"the balancer has not noticed yet", Balancer, 10, 14, false},
		{"the balancer must prefer the others", Balancer, 11, 30, true},
	} {
		use, later := keyCall(Use, 0, 200, c.used), keyCall(Use, 0, 200, 35)
		use.Node, later.Node = c.node, "a"
		h := History{Serve: true, Grace: 5 * time.Second, Members: three, Faults: []Fault{fault(CutOff, "a", 10, 40)}}
		h.KeyCalls = []KeyCall{keyCall(Revoke, 0, 204, c.revoked), use, later}
		wantViolation(t, c.name, h, NotLinearizable, c.wrong)
		h.Serve = false
		wantViolation(t, c.name+", with refuse", h, NotLinearizable, true)
	}
}

func TestCheck_SlotsInDoubt(t *testing.T) {
	for _, c := range []struct {
		name    string
		streams []Stream
		wrong   bool
	}{
		{"one on each side", []Stream{{"a", at(1), at(30)}, {"b", at(20), at(30)}}, false},
		{"two on one node", []Stream{{"a", at(1), at(30)}, {"a", at(20), at(30)}}, true},
		{"two after the recovery", []Stream{{"a", at(50), at(60)}, {"b", at(50), at(60)}}, true},
	} {
		h := History{Serve: true, Members: three, Faults: []Fault{fault(CutOff, "a", 10, 40)}, Slots: 1, Streams: c.streams}
		wantViolation(t, c.name, h, SlotsExceeded, c.wrong)
	}
}
