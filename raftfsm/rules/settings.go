package rules

import (
	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// keptSettings is how many versions of the settings are kept, the one in force among them. It is part of the rules as the
// bounds in rules.go are.
const keptSettings = 20

// putSettings makes a new version the newest one.
//
// The settings are one text, because half of a change may be an invalid configuration. Compare-and-set keeps operators from
// overwriting a version that they have not seen.
func putSettings(b *batch.Batch, c state.PutSettings) state.Result {
	s := c.Settings
	if s.Version == 0 || len(s.Text) > state.MaxSettingsText || len(s.Address) > maxAddress || s.Restores >= s.Version {
		return batch.Refuse(state.CodeInvalid)
	}
	kept := b.Scan(record.Settings.Prefix(), nil, keptSettings+1)
	var newest uint64
	if n := len(kept); n > 0 {
		last := batch.Load[state.Settings](b, kept[n-1].Key)
		if last == nil {
			return state.Result{} // b.Err() says why
		}
		newest = last.Version
	}
	if s.Version != newest+1 {
		return batch.Refuse(state.CodeConflict)
	}
	for len(kept) >= keptSettings {
		b.Delete(kept[0].Key)
		kept = kept[1:]
	}
	b.Store(record.Settings.Numbered(s.Version), s)
	b.Note(batch.ChangedCluster | batch.ChangedSettings)
	batch.Audit(b, c.Audit)
	return state.Result{}
}
