package usage

import (
	"net/netip"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// MayName reports whether stored usage may name a key that ended at this time. Reports read the environment from the key's record.
func MayName(b *batch.Batch, keyID string, endedAt int64) bool {
	const dayMillis = 24 * 60 * 60 * 1000
	if _, uses := findKeyUses(b, keyID); uses.Count == 0 && !b.Has(record.KeyUsage.Key(keyID)) {
		return false
	}
	oldest := b.Scan(record.UsagePage.Prefix(), nil, 1)
	return len(oldest) > 0 && int64(state.UsageName(oldest[0].Key[1:]).Day()) <= endedAt/dayMillis
}

// EraseAddress erases the address of a key's last use.
func EraseAddress(b *batch.Batch, keyID string) {
	if page, uses := findKeyUses(b, keyID); uses.Address.IsValid() {
		uses.Address = netip.Addr{}
		replaceKeyUses(b, page, keyID, uses)
	}
}

// DeleteKeyUses deletes a key's row of uses.
func DeleteKeyUses(b *batch.Batch, keyID string) {
	if page, uses := findKeyUses(b, keyID); uses.Count > 0 {
		replaceKeyUses(b, page, keyID, state.UseTally{})
	}
}

// findKeyUses returns the uses of a key and their page, or zero values.
func findKeyUses(b *batch.Batch, keyID string) (batch.Record, state.UseTally) {
	for _, page := range b.Scan(record.KeyUsePage.Prefix(), record.KeyUsePage.Key(keyID), 1) {
		for r := (state.UsageReader{Rest: page.Value}); r.Next(); {
			if string(r.Name) == keyID {
				return page, r.Cells.Tally()
			}
		}
	}
	return batch.Record{}, state.UseTally{}
}

// replaceKeyUses replaces a key's row in its page. Without uses, it deletes the row.
func replaceKeyUses(b *batch.Batch, page batch.Record, keyID string, uses state.UseTally) {
	var rows state.UsageWriter
	for r := (state.UsageReader{Rest: page.Value}); r.Next(); {
		if string(r.Name) != keyID {
			rows.Add(r.Name, r.Cells)
		} else if uses.Count > 0 {
			rows.Add(r.Name, state.UsageCells{}.AppendTally(uses))
		}
	}
	keyUseTable.replace(b, page, rows.Rows)
}
