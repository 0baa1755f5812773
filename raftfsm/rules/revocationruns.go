package rules

import (
	"cmp"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file keeps each organization's list of state.RevocationRun, from level 9 on.

// maxRuns bounds that list. It is part of the rules.
const maxRuns = 256

func runsOf(b *batch.Batch, org string) []state.RevocationRun {
	return slices.Clone(batch.LoadOrZero[record.Ending](b, record.RunsKey(org)).Runs)
}

func saveRuns(b *batch.Batch, org string, runs []state.RevocationRun) {
	b.Store(record.RunsKey(org), record.Ending{At: max(b.At.Time, 1), Runs: runs})
}

func findRun(runs []state.RevocationRun, start int64) (index int, found bool) {
	return slices.BinarySearchFunc(runs, start, func(run state.RevocationRun, start int64) int { return cmp.Compare(run.Start, start) })
}

// addRun records a run unless it is known. A full list loses its oldest undone run, or otherwise its oldest: a later run holds for the
// same deleted keys.
func addRun(b *batch.Batch, org string, start int64) {
	runs := runsOf(b, org)
	i, found := findRun(runs, start)
	if found {
		return
	}
	runs = slices.Insert(runs, i, state.RevocationRun{Start: start})
	if len(runs) > maxRuns {
		oldest := max(slices.IndexFunc(runs, func(run state.RevocationRun) bool { return run.Undone }), 0)
		runs = slices.Delete(runs, oldest, oldest+1)
	}
	saveRuns(b, org, runs)
}

func startRevocationRun(b *batch.Batch, c state.StartRevocationRun) state.Result {
	if !b.Has(record.Org.Key(c.OrganizationID)) {
		return batch.Refuse(state.CodeNotFound)
	}
	start := max(b.At.Time, 1)
	for _, run := range runsOf(b, c.OrganizationID) {
		if run.Start == start {
			start++
		}
	}
	addRun(b, c.OrganizationID, start)
	return state.Result{Run: start}
}

func undoRevocationRun(b *batch.Batch, c state.UndoRevocationRun) state.Result {
	runs := runsOf(b, c.OrganizationID)
	i, found := findRun(runs, c.Run)
	if !found || runs[i].Undone || b.At.Time-c.Run > state.UndoMillis {
		return state.Result{}
	}
	runs[i].Undone = true
	saveRuns(b, c.OrganizationID, runs)
	return state.Result{Count: 1}
}

// noteRun stores which run has revoked a key. The key has the record of a revocation. start is 0 if no recorded run has revoked it.
func noteRun(b *batch.Batch, key *state.APIKey, start int64) {
	if r := revocationOf(b, key); b.Level() >= revocationRunsLevel && r.Run != start {
		r.Run = start
		saveRevocation(b, key, r)
	}
}

// revokedSinceDeletion reports whether a run that is not undone has started since a deletion ended a key.
func revokedSinceDeletion(b *batch.Batch, key *state.APIKey) bool {
	return slices.ContainsFunc(runsOf(b, key.OrganizationID), func(run state.RevocationRun) bool {
		return !run.Undone && run.Start >= key.RevokedAt
	})
}
