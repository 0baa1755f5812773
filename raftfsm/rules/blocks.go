package rules

import (
	"net/netip"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file has the rules that block networks.

// setBlock applies [state.SetBlock].
func setBlock(b *batch.Batch, c state.SetBlock) state.Result {
	network, err := netip.ParsePrefix(c.Block.Network)
	if err != nil || network.Masked().String() != c.Block.Network || c.Block.ExpiresAt < 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	key, left := record.Block.Key(c.Block.Network), pruneBlocks(b, c.PruneAt)
	switch exists := b.Has(key); {
	case c.Remove && !exists:
		return batch.Refuse(state.CodeNotFound)
	case c.Remove:
		b.Delete(key)
	case !exists && left >= state.MaxBlocks:
		return batch.Refuse(state.CodeConflict)
	default:
		b.Store(key, c.Block)
	}
	b.Touch(state.OnBlocks)
	batch.Audit(b, c.Audit)
	return state.Result{}
}

// setBlocks applies [state.SetBlocks].
func setBlocks(b *batch.Batch, c state.SetBlocks) (result state.Result) {
	networks := c.Networks.Unpack()
	if len(networks) == 0 || c.Block.ExpiresAt < 0 {
		return batch.Refuse(state.CodeInvalid)
	}
	total := pruneBlocks(b, c.PruneAt)
	for _, network := range networks {
		c.Block.Network = network.String()
		key := record.Block.Key(c.Block.Network)
		switch exists := b.Has(key); {
		case c.Remove && !exists:
			continue
		case c.Remove:
			b.Delete(key)
		case exists:
			b.Store(key, c.Block)
		case total >= state.MaxListedBlocks:
			return batch.Refuse(state.CodeConflict)
		default:
			b.Store(key, c.Block)
			total++
		}
		result.Count++
	}
	if result.Count == 0 {
		return batch.Refuse(state.CodeNotFound)
	}
	b.Touch(state.OnBlocks)
	batch.Audit(b, c.Audit)
	return result
}

// pruneBlocks removes the blocks that had expired at a time, and returns how many are left.
func pruneBlocks(b *batch.Batch, at int64) (left int) {
	for _, r := range b.Scan(record.Block.Prefix(), nil, state.MaxListedBlocks) {
		var block state.Block
		switch err := state.Unmarshal(r.Value, &block); {
		case err != nil:
			b.Fail(err)
		case block.HoldsAt(at):
			left++
		default:
			b.Delete(r.Key)
		}
	}
	return left
}
