package quota_test

import (
	"fmt"
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/quota"
)

// debtor is a quiet cluster whose customer has a refill of 1,000, and owes 10,000. Both runs of a quiet history could be wrong in the
// same way, so the tests in this file state the figures.
type debtor struct{ *quietCluster }

func utcMillis(text string) int64 { return must(time.Parse("2006-01-02 15:04", text)).UnixMilli() }

func berlin(period string, anchorDay int64) calendar.Window {
	w, _ := calendar.New(period, "Europe/Berlin", anchorDay)
	return w
}

// withDebtor runs a story. Node 0 has the right time, and the clock of node 1 is a second slow.
func withDebtor(t *testing.T, level uint64, start string, window calendar.Window, story func(debtor)) {
	t.Helper()
	broken := play(1, func(w *world) {
		d := debtor{newQuietCluster(w, "quiet", level, utcMillis(start), window, []int64{0, 0, -quietSkew})}
		d.changeBalance(0, quota.BalanceChange{Create: true}, &quota.Refill{Amount: 1000, Window: int64(window)})
		d.grant(0, "chargeback", -11_000)
		story(d)
	}, 0, nil)
	if broken != "" {
		t.Error(broken)
	}
}

func (d debtor) at(text string) { d.moveClock(utcMillis(text)) }

func (d debtor) grant(n int, reference string, amount int64) {
	d.changeBalance(n, quota.BalanceChange{Grant: &quota.NewGrant{Reference: reference, Amount: amount}}, nil)
}

// wantOwed checks the debt that a read shows, and that the next command stores.
func (d debtor) wantOwed(want int64) {
	read, _ := d.record(credits).BalanceStatement(d.book(), d.now, nil)
	d.changeBalance(0, quota.BalanceChange{}, nil)
	stored := d.balance().Account
	d.check(read.Owed == want && stored.Owed == want, "at %s, got a debt of %d and %d, want %d", timeText(d.now), read.Owed, stored.Owed, want)
	d.check(read.Granted == stored.Granted, "a read shows %d granted, and the log has %d", read.Granted, stored.Granted)
}

func TestIdlePeriods_EachPaysOneRefill(t *testing.T) {
	for _, tt := range []struct {
		name, from, until string
		window            calendar.Window
		periods           int64
	}{
		{"a short day", "2027-03-27 12:00", "2027-03-28 22:00", berlin("day", 0), 2},
		{"just before its end", "2027-03-27 12:00", "2027-03-28 21:59", berlin("day", 0), 1},
		{"a long day", "2027-10-30 12:00", "2027-11-01 22:59", berlin("day", 0), 2},
		{"weeks", "2027-03-10 12:00", "2027-04-05 12:00", berlin("week", 0), 4},
		{"February", "2027-01-15 12:00", "2027-03-01 12:00", berlin("month", 0), 2},
		{"day 31", "2028-01-31 12:00", "2028-07-30 12:00", berlin("month", 31), 5},
		{"years", "2027-12-31 12:00", "2033-01-01 12:00", berlin("year", 0), 6},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withDebtor(t, quota.DatesLevel, tt.from, tt.window, func(d debtor) {
				d.at(tt.until)
				d.wantOwed(10_000 - 1000*tt.periods)
			})
		})
	}
}

func TestIdlePeriods_GrantNoMoreThanTheDebt(t *testing.T) {
	withDebtor(t, quota.DatesLevel, "2027-05-01 12:00", calendar.Day, func(d debtor) {
		d.at("2028-05-01 12:00")
		d.wantOwed(0)
		a := d.balance().Account
		d.check(a.Granted == 12_000 && a.Left() == 1000 && a.Expired == 0, "got %+v, want the debt and two refills granted", a)
	})
}

func TestIdlePeriods_FollowTheSubscription(t *testing.T) {
	withDebtor(t, quota.DatesLevel, "2027-05-01 12:00", calendar.Day, func(d debtor) {
		subscribe := func(amount int64, window calendar.Window) {
			d.changeBalance(0, quota.BalanceChange{}, &quota.Refill{Amount: amount, Window: pick(amount == 0, 0, int64(window))})
		}
		d.at("2027-05-03 12:00")
		subscribe(0, 0)
		d.wantOwed(8000)
		d.at("2027-05-09 12:00")
		subscribe(500, calendar.Day) // the cancelled days pay nothing
		d.wantOwed(7500)
		d.at("2027-05-11 12:00")
		subscribe(100, calendar.Day) // from tomorrow on
		d.at("2027-05-14 12:00")
		d.wantOwed(7500 - 2*500 - 3*100)
		d.at("2027-05-29 12:00")
		subscribe(100, calendar.Month) // the last two days of May are a period
		d.at("2027-07-01 12:00")
		d.wantOwed(6200 - 15*100 - 3*100)
	})
}

func TestIdlePeriods_BeforeTheUpgradePayNothing(t *testing.T) {
	withDebtor(t, quota.DatesLevel-1, "2027-05-01 12:00", calendar.Day, func(d debtor) {
		d.at("2027-05-03 12:00")
		d.wantOwed(9000)
		d.at("2027-05-06 12:00")
		d.level = quota.DatesLevel
		d.wantOwed(8000)
		d.at("2027-05-09 12:00")
		d.wantOwed(5000)
	})
}

// The slow node dates its commands a day too early.
func TestOutdatedGrant_WaitsForTheRefill(t *testing.T) {
	for amount, want := range map[int64]string{500: "[1000 500]", -300: "[700]"} {
		withDebtor(t, quota.DatesLevel, "2027-05-01 12:00", calendar.Day, func(d debtor) {
			d.at("2027-05-12 00:00")
			for range 2 {
				d.grant(1, "payment", amount)
			}
			var left []int64
			for _, g := range d.balance().Account.Open() {
				left = append(left, g.Left)
			}
			d.check(fmt.Sprint(left) == want, "after a grant of %d, the grants have %v, want %s", amount, left, want)
		})
	}
}

func TestSettlement_CountsInItsOwnPeriod(t *testing.T) {
	auckland, _ := calendar.NewBilling(0, "Pacific/Auckland")
	for _, tt := range []struct {
		name, at, wantFrom string
		skew               int64
		billing            calendar.Billing
	}{
		{"a slow clock", "2027-05-04 00:00", "2027-05-04 00:00", -quietSkew, ""},
		{"a fast clock", "2027-05-03 23:59", "2027-05-03 00:00", 50 * minute, ""},
		{"a new time zone", "2027-05-04 12:00", "2027-05-04 12:00", 0, auckland},
		{"dates in the future", "2027-05-02 23:00", "2027-05-02 00:00", 3 * hour, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withDebtor(t, quota.DatesLevel, "2027-05-01 23:00", calendar.Day, func(d debtor) {
				id := quota.NewHoldID("seller", [16]byte{})
				d.openHold(0, id, []quota.ID{d.quota}, 10, day, 0)
				if tt.billing != "" {
					d.reschedule(tt.billing)
				}
				d.at(tt.at) // no leader has ended the hold
				d.nodes[1].skew = tt.skew
				d.changeHold(1, quota.HoldChange{ID: id, Cost: 600})
				served := map[int64]int64{}
				for _, p := range d.statements() {
					if from, _ := p.Bounds(); p.Served > 0 {
						served[from] = p.Served
					}
				}
				d.check(len(served) == 1 && served[utcMillis(tt.wantFrom)] == 600, "got the periods %v, want 600 from %s", served, tt.wantFrom)
			})
		})
	}
}

// The held units count in the settlement's period even above the limit, whether or not a request has paid the older debt before.
func TestSettlement_ComesAfterAnOlderDebt(t *testing.T) {
	withDebtor(t, quota.DatesLevel, "2027-05-01 12:00", calendar.Day, func(d debtor) {
		id := quota.NewHoldID("seller", [16]byte{})
		d.openHold(0, id, []quota.ID{d.quota}, 300, day, 0)
		d.request(0, 1900, d.quota)()
		d.rest(true)
		d.at("2027-05-02 06:00")
		d.changeHold(0, quota.HoldChange{ID: id, Cost: 300})
		d.check(d.record(d.quota).Owed == 0, "got a debt of %d, want none", d.record(d.quota).Owed)
	})
}

// billing.md describes this difference.
func TestIdlePeriods_PayAQuotasDebtAtTheirOwnLimit(t *testing.T) {
	for _, tt := range []struct{ january, february, march, used int64 }{
		{3000, 3000, 1000, 0},
		{1000, 1000, 9000, 3000},
		{1000, 3000, 3000, 1000},
		{3000, 500, 500, 0}, // February has begun under 3,000
	} {
		withDebtor(t, quota.NewestLevel, "2027-01-15 12:00", calendar.Month, func(d debtor) {
			d.limit = tt.january
			d.request(0, 5000, d.quota)()
			d.rest(true)
			for _, change := range []struct {
				at    string
				limit int64
			}{{"2027-02-15 12:00", tt.february}, {"2027-03-15 12:00", tt.march}} {
				d.at(change.at)
				d.limit = change.limit
				d.prune()
			}
			r := d.record(d.quota)
			window := r.Tally(d.quota, d.book(), 0)
			window.Roll(d.parts().At(d.now), r.PastLimit(d.book(), d.limit))
			d.check(window.Used() == tt.used, "%+v: March begins with %d used", tt, window.Used())
		})
	}
}

func TestNotices_ComeWithASettlementAfterMidnight(t *testing.T) {
	withDebtor(t, quota.NoticesLevel, "2027-01-31 23:59", calendar.Month, func(d debtor) {
		id := quota.NewHoldID("seller", [16]byte{})
		d.openHold(0, id, []quota.ID{d.quota}, 10, day, 0)
		d.at("2027-02-01 00:01")
		d.changeHold(1, quota.HoldChange{ID: id, Cost: 1000})
		d.check(len(d.notices) == 2, "got the notices %v, want 2", d.notices)
	})
}

func TestNotices_NameNoPreviousLimitAfterARestart(t *testing.T) {
	for level, want := range map[uint64]int{quota.NoticesLevel - 1: 3, quota.NoticesLevel: 2} {
		withDebtor(t, level, "2027-01-15 12:00", calendar.Month, func(d debtor) {
			d.limit, d.plan = 3000, "big"
			d.request(0, 4600, d.quota)()
			d.rest(true)
			d.limit, d.plan, d.notices = 1000, "small", nil
			d.at("2027-02-15 12:00")
			d.check(d.admit(0, d.quota, 10) == nil, "the debtor is admitted")
			d.rest(false)
			d.restart(0)
			d.check(len(d.notices) == want, "level %d: got the notices %v, want %d", level, d.notices, want)
			january := d.statements()[0]
			d.check(january.Limit == 3000 && january.Plan == "big", "got %+v, want the terms of the admitted request", january)
		})
	}
}

func TestDelete_TellsOldDatesFromCredits(t *testing.T) {
	withDebtor(t, quota.NewestLevel, "2027-05-01 12:00", calendar.Day, func(d debtor) {
		attempt := func(want quota.Outcome) {
			change := quota.BalanceChange{Delete: true}
			d.proposer(0, false).DateBalance(&change, d.balance())
			got := d.commit(func(rules *quota.Rules) quota.Outcome { return rules.ChangeBalance(&change, simRoom) })
			d.check(got == want, "got the outcome %q, want %q", got, want)
		}
		d.grant(0, "payment", 10_001)
		attempt(quota.NotEmpty)
		d.changeBalance(0, quota.BalanceChange{Clear: true}, nil)
		d.horizon = d.book().Time
		d.at("2027-05-01 14:00")
		attempt(quota.Short)
		d.horizon = 0
		attempt(quota.Done)
	})
}
