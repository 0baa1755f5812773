package state

import "net/netip"

// How many networks can be blocked at once: by SetBlock, and by SetBlocks.
const (
	MaxBlocks       = 4096
	MaxListedBlocks = 20_000
)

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

// SetBlocks is SetBlock for several networks, and changes all of them or none. It is refused with CodeConflict if there would be
// more than MaxListedBlocks. With Remove it skips networks without a block, and is refused with CodeNotFound if none has one.
// Result.Count is the number of blocks that it has stored or removed.
//
// From level 7 on, if thousands of blocks have expired, the command only removes some of them. Result.Outcome is then OutcomeMore,
// and the proposer sends the command again under a new request id.
type SetBlocks struct {
	Networks PackedNetworks `cbor:"1,keyasint"`
	Block    Block          `cbor:"2,keyasint"` // for each network; its own Network is ignored
	Remove   bool           `cbor:"3,keyasint"`
	PruneAt  int64          `cbor:"4,keyasint"`
	Audit    []AuditEvent   `cbor:"5,keyasint"`
	// OnlyExtend skips each network whose block lasts at least as long as Block. Result.Count can then be 0.
	OnlyExtend bool `cbor:"6,keyasint,omitempty" level:"7"`
}

// CommandType implements Command.
func (SetBlocks) CommandType() uint16 { return TypeSetBlocks }

// onlyDisables keeps long lists off a disk that is nearly full.
func (c SetBlocks) onlyDisables() bool { return c.Remove || len(c.Networks) <= 1<<10 }

// PackedNetworks holds prefixes so tightly that thousands fit into one command. Each has a byte with its length, plus packedIPv6
// for that family, and then the bytes of its address that the length covers.
type PackedNetworks []byte

const (
	packedIPv6 = 64
	// MaxPackedNetworks is the length in bytes that leaves room for the rest of a SetBlocks.
	MaxPackedNetworks = 60_000
)

// PackNetworks packs valid prefixes.
func PackNetworks(list []netip.Prefix) (p PackedNetworks) {
	for _, network := range list {
		head := byte(network.Bits())
		if network.Addr().Is6() {
			head += packedIPv6
		}
		p = append(append(p, head), network.Addr().AsSlice()[:(network.Bits()+7)/8]...)
	}
	return p
}

// Unpack returns the masked prefixes, or nil if p is malformed.
func (p PackedNetworks) Unpack() (list []netip.Prefix) {
	for len(p) > 0 {
		bits, size := int(p[0]), 4
		if bits >= packedIPv6 {
			bits, size = bits-packedIPv6, 16
		}
		n := (bits + 7) / 8
		if n > size || n >= len(p) {
			return nil
		}
		var raw [16]byte
		copy(raw[:], p[1:1+n])
		address, _ := netip.AddrFromSlice(raw[:size])
		list, p = append(list, netip.PrefixFrom(address, bits).Masked()), p[1+n:]
	}
	return list
}
