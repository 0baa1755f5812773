package state

// MaxBlocks is how many networks can be blocked at once.
const MaxBlocks = 4096

// Block refuses the requests of a network.
type Block struct {
	Network   string `cbor:"1,keyasint"` // a masked netip.Prefix in its canonical form
	CreatedAt int64  `cbor:"2,keyasint"`
	ExpiresAt int64  `cbor:"3,keyasint"` // 0: never
	Note      string `cbor:"4,keyasint"`
}

// HoldsAt reports whether the block is in force at a time in Unix milliseconds.
func (b *Block) HoldsAt(at int64) bool { return b.ExpiresAt == 0 || at < b.ExpiresAt }

// SetBlock stores or replaces a Block. It is refused with CodeConflict if there are MaxBlocks others. With Remove it removes
// the block, and is refused with CodeNotFound if there is none. It first removes the blocks that had expired at PruneAt.
type SetBlock struct {
	Block   Block        `cbor:"1,keyasint"`
	Remove  bool         `cbor:"2,keyasint"`
	PruneAt int64        `cbor:"3,keyasint"`
	Audit   []AuditEvent `cbor:"4,keyasint"`
}

// CommandType implements Command.
func (SetBlock) CommandType() uint16 { return TypeSetBlock }
