package raftfsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// usageKinds are the kinds that hold usage.
const usageKinds = string(record.UsagePage) + string(record.UsageMark) + string(record.UsageExtent) + string(record.KeyUsePage)

// hasUsageOf reports whether the cluster's usage continues that of a backup: the cluster has made the backup, and no restore has
// replaced its usage since. The cluster then keeps its usage, as it keeps the counts of quotas.
func (m *Moment) hasUsageOf(backup SnapshotHeader, takenAt int64) (bool, error) {
	if backup.ClusterID != m.header.ClusterID {
		return false, nil
	}
	value, err := stored{m.txn}.Get(record.AtUsageCoverage)
	if err != nil || value == nil {
		return err == nil, err
	}
	var coverage state.UsageCoverage
	if err := state.Unmarshal(value, &coverage); err != nil {
		return false, fmt.Errorf("decode the gaps in usage: %w", err)
	}
	return !slices.ContainsFunc(coverage.Gaps, func(g state.UsageGap) bool { return g.Reason == state.GapRestore && g.Until >= takenAt }), nil
}

// writeCoverage writes the backup's gaps in usage, and the gap that its restore makes. key and value are the backup's
// record of gaps, or the next record if it has none.
func (o *ownRecords) writeCoverage(key, value []byte, how Replacement) error {
	var coverage state.UsageCoverage
	if bytes.Equal(key, record.AtUsageCoverage) {
		if err := state.Unmarshal(value, &coverage); err != nil {
			return fmt.Errorf("decode the gaps in usage: %w", err)
		}
	}
	coverage.Add(state.UsageGap{From: cmp.Or(how.UsageUntil, coverage.CompleteUntil()), Until: how.RestoredAt, Reason: state.GapRestore})
	coverage.Nodes = nil // they may be those of another cluster
	value, err := state.Marshal(coverage)
	if err != nil {
		return err
	}
	if _, err := o.writeUpTo(record.AtUsageCoverage, value, 0); err != nil {
		return err
	}
	return o.out.record(record.AtUsageCoverage, value)
}
