package operator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi/account/organization"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// This file tells the runs of [Service.RevokeKeys] apart, so that undoing a mistake revives no key that another run has revoked.

const (
	// runPause is the longest pause within a run that the state has not recorded, in milliseconds.
	runPause = 30_000
	// maxListedRuns keeps a refusal readable.
	maxListedRuns = 20
)

// revocationRun is one call of [Service.RevokeKeys].
type revocationRun struct {
	start    int64
	recorded bool // it started at level 9 or later
	undone   bool
	keys     []string // those that nothing else has revoked since
}

// stored returns the state.Revocation.Run of the run's keys.
func (run revocationRun) stored() int64 {
	if run.recorded {
		return run.start
	}
	return 0
}

// startRun records a run, and returns its start. It returns 0 for a default organization that is not stored yet.
func (s *Service) startRun(ctx context.Context, organizationID string) (int64, error) {
	result, err := s.commit(ctx, state.StartRevocationRun{OrganizationID: organizationID})
	if replica.RefusedWith(err, state.CodeNotFound) {
		return 0, nil
	}
	return result.Run, err
}

// chooseRun returns the run that a time selects, or the zero value if none has started since then. It also returns the causes of all
// revocations since then.
//
// Undone runs count too. Otherwise, repeating a call that has undone a mistake would undo the other run.
func (s *Service) chooseRun(organizationID string, since int64) (revocationRun, map[string]state.Cause, error) {
	runs, causes, err := s.runsSince(organizationID, since)
	switch {
	case err != nil || len(runs) == 0:
		return revocationRun{}, causes, err
	case len(runs) == 1 || runs[0].start == since:
		return runs[0], causes, nil
	}
	return revocationRun{}, nil, s.errSeveralRuns(organizationID, runs)
}

// runsSince returns the runs that have started since a time, oldest first, and the causes of all revocations since then.
func (s *Service) runsSince(organizationID string, since int64) ([]revocationRun, map[string]state.Cause, error) {
	recorded, err := s.cfg.State.RevocationRuns(organizationID)
	if err != nil {
		return nil, nil, err
	}
	byStart, causes := map[int64]revocationRun{}, map[string]state.Cause{}
	for _, run := range recorded {
		byStart[run.Start] = revocationRun{start: run.Start, recorded: true, undone: run.Undone}
	}
	var older []state.Revocation
	for after := ""; ; {
		page, err := s.cfg.State.Revocations(organizationID, after, organization.KeyPage)
		if err != nil {
			return nil, nil, err
		}
		if len(page) == 0 {
			break
		}
		after = page[len(page)-1].KeyID
		for _, r := range page {
			if max(r.At, r.Run) < since {
				continue
			}
			causes[r.KeyID] = r.Cause
			switch {
			case r.Cause != state.CauseAllKeys:
			case r.Run == 0:
				older = append(older, r)
			default:
				run := byStart[r.Run]
				run.start, run.recorded, run.keys = r.Run, true, append(run.keys, r.KeyID)
				byStart[r.Run] = run
			}
		}
	}
	maps.DeleteFunc(byStart, func(start int64, _ revocationRun) bool { return start < since })
	runs, err := s.groupByEvents(organizationID, older, since)
	runs = slices.AppendSeq(runs, maps.Values(byStart))
	slices.SortStableFunc(runs, func(a, b revocationRun) int { return cmp.Compare(a.start, b.start) })
	return runs, causes, err
}

// keyHistory is what the audit log knows about the revocation of a key.
type keyHistory struct {
	id        string
	at        int64  // the log's time of the revocation
	revokedAt int64  // by the proposer's clock, as in the event
	by        string // the operator and the note; "" if the event is gone
	workingAt int64  // when the key was last created, imported or reinstated before that; 0 if that is long ago
}

// groupByEvents returns the runs of keys that were revoked below level 9. It looks at nothing before since, so the start that a run has
// printed never selects an earlier run's keys.
func (s *Service) groupByEvents(organizationID string, revocations []state.Revocation, since int64) (runs []revocationRun, err error) {
	keys, err := s.histories(organizationID, revocations)
	if err != nil {
		return nil, err
	}
	keys = slices.DeleteFunc(keys, func(k *keyHistory) bool { return k.at < since })
	slices.SortStableFunc(keys, func(a, b *keyHistory) int { return cmp.Compare(a.at, b.at) })
	for i, k := range keys {
		if i == 0 || k.beginsRun(keys[i-1]) {
			runs = append(runs, revocationRun{start: k.at})
		}
		last := &runs[len(runs)-1]
		last.keys = append(last.keys, k.id)
	}
	return runs, nil
}

// beginsRun reports whether another run has revoked k than the key that was revoked just before it.
func (k *keyHistory) beginsRun(previous *keyHistory) bool {
	otherCaller := k.by != previous.by && k.by != "" && previous.by != ""
	differs := otherCaller || k.at-previous.at > runPause || k.workingAt > previous.revokedAt
	return differs && k.at > previous.at // no two runs may have the same start
}

// histories reads the audit log for some revocations of an organization.
func (s *Service) histories(organizationID string, revocations []state.Revocation) (keys []*keyHistory, err error) {
	byID := map[string]*keyHistory{}
	filter := state.AuditFilter{OrganizationID: organizationID, Event: "api_key.*", Result: replica.ResultSuccess}
	for _, r := range revocations {
		key, err := s.cfg.State.Key(r.KeyID)
		if err != nil {
			return nil, err
		}
		if key != nil {
			// An import gives the revocations of all its runs one time in the log, long after they were made.
			byID[key.ID] = &keyHistory{id: key.ID, at: min(r.At, key.RevokedAt+runPause), revokedAt: key.RevokedAt}
			keys, filter.Since = append(keys, byID[key.ID]), state.Sooner(filter.Since, key.RevokedAt)
		}
	}
	for before, more := "", len(keys) > 0; more; more = before != "" {
		var events []state.AuditEvent
		events, before, err = s.cfg.State.Audit(filter, before, organization.KeyPage)
		if err != nil {
			return nil, err
		}
		for i := range events {
			e := &events[i]
			for id := range strings.FieldsSeq(cmp.Or(detailOf(e, "ids"), e.SubjectID)) {
				if k := byID[id]; k != nil {
					k.learn(e)
				}
			}
		}
	}
	return keys, nil
}

// learn takes an event that names the key.
func (k *keyHistory) learn(e *state.AuditEvent) {
	switch e.Event {
	case "api_key.revoked":
		if e.At == k.revokedAt {
			k.by = fmt.Sprintf("by %q with the note %q", e.ActorID, detailOf(e, "note"))
		}
	case "api_key.created", "api_key.imported", "api_key.reinstated":
		if e.At <= k.revokedAt {
			k.workingAt = max(k.workingAt, e.At)
		}
	}
}

func detailOf(e *state.AuditEvent, name string) string {
	for _, pair := range e.Detail {
		if pair.Name == name {
			return pair.Value
		}
	}
	return ""
}

// errSeveralRuns returns the 409 that lists the newest runs with their commands.
func (s *Service) errSeveralRuns(organizationID string, runs []revocationRun) error {
	var text strings.Builder
	fmt.Fprintf(&text, "all keys were revoked %d times since then, so nothing was changed. Undo only the mistake:", len(runs))
	runs = runs[max(len(runs)-maxListedRuns, 0):]
	var firstKeys []state.Revocation
	for _, run := range runs {
		if len(run.keys) > 0 {
			firstKeys = append(firstKeys, state.Revocation{KeyID: run.keys[0]})
		}
	}
	histories, err := s.histories(organizationID, firstKeys)
	if err != nil {
		return err
	}
	for _, run := range runs {
		about := fmt.Sprint(len(run.keys), " keys")
		for _, k := range histories {
			if len(run.keys) > 0 && k.id == run.keys[0] && k.by != "" {
				about += ", revoked " + k.by
			}
		}
		if run.undone && len(run.keys) == 0 {
			about = "undone already"
		}
		fmt.Fprintf(&text, "\n  sluice key reinstate --organization %s --since %s  # %s", organizationID, exactTimeOrEmpty(run.start), about)
	}
	return web.Conflict(text.String())
}
