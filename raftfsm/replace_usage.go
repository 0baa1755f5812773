package raftfsm

import (
	"bytes"
	"cmp"
	"fmt"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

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
