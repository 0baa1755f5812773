package rules_test

import (
	"slices"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestUpdateOwner_RefusesDatesOfAnEndedPeriod(t *testing.T) {
	t.Parallel()
	f := sellerFixture(t)
	f.Must(state.RaiseLevel{Level: state.Level9})
	end := quota.DatesOf(fsmtest.Month(1), f.Now).End
	f.Must(state.Horizon{Until: end + 5000})
	change := state.UpdateOwner{OrganizationID: "org_shop", Owner: "early", Actor: byOperator, Billing: new("f ")}
	change.BillingDeadline = end / 1000
	f.Now = end - 2 // each command advances the time by a millisecond
	f.Must(change)
	change.Owner = "late"
	f.Refused(state.CodeConflict, change)
}

func TestSyncQuotas_ABookingWaitsForAnEntryWithATime(t *testing.T) {
	t.Parallel()
	f, id := fsmtest.Fresh(t), fsmtest.Month(1)
	f.Must(fsmtest.InitCluster("cluster_a"))
	f.Must(state.RaiseLevel{Level: state.Level9})
	f.SpendQuota(7, id, 30)
	before := quota.DatesOf(id, f.Now)
	book := func(proposedAt int64) {
		booking := &quota.Booking{ID: quota.BookingID{Incarnation: 1, Number: 1}, Part: before.Part + 1, Units: 5}
		item := quota.Item{Quota: id, Limit: 100, Dates: quota.DatesOf(id, f.Now), Booking: booking}
		sync := quota.Sync{Incarnation: 1, Number: f.Index, File: 7, At: f.Now, Items: []quota.Item{item}}
		command := state.SyncQuotas{Node: "node_a", Sync: quota.Encode(sync)}
		f.Send(state.Envelope{RequestID: f.RequestID(), ProposedAt: proposedAt, Command: command})
	}
	book(0)
	f.Now = before.End
	f.Must(state.Horizon{Until: f.Now + 5000})
	book(f.Now)
	if got := f.Served(id); !slices.Equal(got, []int64{30, 5}) {
		t.Errorf("the periods have served %v, want 30 and 5", got)
	}
}
