package fsmtest

import (
	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// Month returns the ID of a monthly quota. All of them have one tenant.
func Month(n int) quota.ID {
	return limiter.QuotaOf("org_a", "month", limiter.Rule{Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}, BucketName(n))
}

// Quota returns a quota's record. Its Since is 0 if there is none.
func (f *Fixture) Quota(id quota.ID) *quota.Record {
	f.T.Helper()
	return Get[*quota.Record](f.T)(quota.Decode[quota.Record](Get[[]byte](f.T)(f.View.Quota(quota.RecordKey(id)))))
}

// SpendQuota raises the horizon, and lets node_a spend units of a quota of 100. The node keeps no allowance. file is its file's ID.
func (f *Fixture) SpendQuota(file uint64, id quota.ID, units int64) {
	f.T.Helper()
	f.Must(state.Horizon{Until: f.Now + 5000})
	send := func(it quota.Item) {
		it.Quota, it.Limit, it.Dates = id, 100, quota.DatesOf(id, f.Now)
		sync := quota.Sync{Incarnation: 1, Number: f.Index, File: file, At: f.Now, Items: []quota.Item{it}}
		f.Must(state.SyncQuotas{Node: "node_a", Sync: quota.Encode(sync)})
	}
	send(quota.Item{Need: units})
	send(quota.Item{Allowance: f.Quota(id).Allowances[0].ID, Spent: units, Close: true})
}

// Served returns what a quota has served in each of its periods.
func (f *Fixture) Served(id quota.ID) (units []int64) {
	f.T.Helper()
	for _, s := range Get[*quota.History](f.T)(f.View.QuotaHistory(id)).Statements {
		units = append(units, s.Served)
	}
	return units
}

// ChangeBalance raises the horizon, and changes a balance as an operator.
func (f *Fixture) ChangeBalance(c quota.BalanceChange) {
	f.T.Helper()
	f.Must(state.Horizon{Until: f.Now + 5000})
	f.Must(state.ChangeBalance{Actor: state.Actor{Operator: true}, Change: quota.Encode(c)})
}

// OpenHold holds units of a balance for a minute. They are charged if the hold expires.
func (f *Fixture) OpenHold(name quota.BalanceName, units int64) quota.HoldID {
	f.T.Helper()
	id := quota.NewHoldID(name.Organization, f.RequestID())
	hold := &quota.Hold{ExpiryCost: units, Parts: []quota.HoldPart{{Item: quota.Item{Quota: name.ID(), Need: units}}}}
	f.Must(state.ChangeHold{Change: quota.Encode(quota.HoldChange{ID: id, Organization: name.Organization, Open: hold, TTL: 60_000})})
	return id
}
