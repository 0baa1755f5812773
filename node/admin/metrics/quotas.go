package metrics

import (
	"fmt"
	"maps"
	"slices"

	"sluice/limiter/quota"
)

var quotaMetrics = []metric{
	{"sluice_quota_entries", kindGauge, "Quotas in this node's memory. limits.max_allowances is the maximum.",
		one(func(s *scrape) float64 { return float64(s.quotas.Quotas) })},
	{"sluice_quota_allowances", kindGauge, "Quotas of which this node holds units. If the node is lost, those units are in doubt.", one(func(s *scrape) float64 {
		if h := s.book.Holder(s.Self); h != nil {
			return float64(h.Allowances)
		}
		return 0
	})},
	{"sluice_quota_evictions_total", kindCounter, "Quotas that this node has evicted from its memory to free space for others. Their next requests wait for the log.",
		one(func(s *scrape) float64 { return float64(s.quotas.Evictions) })},
	{"sluice_quota_waits_total", kindCounter, "Charges that waited for the log, because this node's allowance was too small.",
		one(func(s *scrape) float64 { return float64(s.quotas.Waits) })},
	{"sluice_quota_syncs_total", kindCounter, "Log entries with which this node has reserved, reported or returned units of quotas.",
		one(func(s *scrape) float64 { return float64(s.quotas.Syncs) })},
	{"sluice_quota_items_total", kindCounter, "Changes of quotas in this node's log entries. Each costs every node a read and a write.",
		one(func(s *scrape) float64 { return float64(s.quotas.Items) })},
	{"sluice_quota_commit_seconds", kindGauge, "How long this node takes to reserve units of quotas, as a moving average.",
		one(func(s *scrape) float64 { return s.quotas.Commit.Seconds() })},
	{"sluice_quota_refusals_total", kindCounter, "Charges that a quota, a balance or slots did not admit. The reason is an error code, or one of sluice limits explain.", func(s *scrape, out *samples) {
		for _, reason := range slices.Sorted(maps.Keys(s.quotas.Refusals)) {
			out.add("", fmt.Sprintf("reason=%q", reason), float64(s.quotas.Refusals[reason]))
		}
	}},
	{"sluice_slots_cancelled_total", kindCounter, "Requests that were cancelled because this node could not renew the lease of their slots.",
		one(func(s *scrape) float64 { return float64(s.API.Gateway.LostSlots()) })},
	{"sluice_quota_last_loss_timestamp_seconds", kindGauge, "When any node last lost allowances, as in a power loss, in Unix time; 0 for never.", one(func(s *scrape) float64 {
		if lost := s.book.LostSince(new(quota.Book)); len(lost) > 0 {
			return float64(lost[0].At / 1000)
		}
		return 0
	})},
}
