package rules

import (
	"crypto/sha256"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file has the rules that block networks.

// These bounds are part of the rules.
const (
	// blockPruneStep is how many expired blocks and unused notes one SetBlocks removes. It leaves room for the longest list.
	blockPruneStep = 4000
	noteIDBytes    = 12
)

// setBlocks applies [state.SetBlocks].
func setBlocks(b *batch.Batch, c state.SetBlocks) (result state.Result) {
	networks := c.Networks.Unpack()
	if len(networks) == 0 || c.Block.ExpiresAt < 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	expired, total := expiredBlocks(b, c.PruneAt)
	if len(expired) > blockPruneStep && b.Level() >= changesInStepsLevel {
		deleteAll(b, expired[:blockPruneStep])
		b.Touch(state.OnBlocks)
		return state.Result{Outcome: state.OutcomeMore}
	}
	deleteAll(b, expired)
	block := record.StoredBlock{Block: c.Block}
	if len(networks) > 1 && !c.Remove && b.Level() >= smallerRecordsLevel {
		shareNote(b, &block)
	}
	for _, network := range networks {
		block.Network = network.String()
		key := record.Block.Key(block.Network)
		switch exists := b.Has(key); {
		case c.Remove && !exists:
			continue
		case c.Remove:
			b.Delete(key)
		case exists && c.OnlyExtend && lastsUntil(batch.LoadOrZero[record.StoredBlock](b, key), block.ExpiresAt):
			continue
		case exists:
			b.Store(key, block)
		case total >= state.MaxListedBlocks:
			return batch.Refuse(state.CodeConflict)
		default:
			b.Store(key, block)
			total++
		}
		result.Count++
	}
	if result.Count == 0 && c.Remove {
		return batch.Refuse(state.CodeNotFound)
	}
	b.Touch(state.OnBlocks)
	batch.Audit(b, c.Audit)
	return result
}

// lastsUntil reports whether a block ends at end or later. An end of 0 means never.
func lastsUntil(block *record.StoredBlock, end int64) bool {
	if block.ExpiresAt == 0 {
		return true
	}
	return end != 0 && block.ExpiresAt >= end
}

// shareNote moves a block's note, if it has one, into a separate record.
func shareNote(b *batch.Batch, block *record.StoredBlock) {
	if block.Note == "" {
		return
	}
	sum := sha256.Sum256([]byte(block.Note))
	block.NoteID = sum[:noteIDBytes]
	b.Put(record.BlockNote.Key(string(block.NoteID)), []byte(block.Note))
	block.Note = ""
}

// expiredBlocks returns the keys of the blocks that had expired at a time, followed by those of the notes that no other block has.
// left is the number of the other blocks.
func expiredBlocks(b *batch.Batch, at int64) (keys [][]byte, left int) {
	used := map[string]bool{}
	for _, r := range b.Scan(record.Block.Prefix(), nil, state.MaxListedBlocks) {
		var block record.StoredBlock
		switch err := state.Unmarshal(r.Value, &block); {
		case err != nil:
			b.Fail(err)
		case block.HoldsAt(at):
			left++
			used[string(block.NoteID)] = true
		default:
			keys = append(keys, r.Key)
		}
	}
	for _, r := range b.Scan(record.BlockNote.Prefix(), nil, state.MaxListedBlocks) {
		if !used[string(r.Key[1:])] {
			keys = append(keys, r.Key)
		}
	}
	return keys, left
}

func deleteAll(b *batch.Batch, keys [][]byte) {
	for _, key := range keys {
		b.Delete(key)
	}
}
