package record

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/raftfsm/state"
)

// StoredBlock is the record of a block.
type StoredBlock struct {
	state.Block
	// NoteID names a record of the kind BlockNote, which stands for Note. A copy in each block of a long list would not fit into
	// one transaction.
	NoteID []byte `cbor:"5,keyasint,omitempty"`
}

// Blocks lists the blocked networks, some expired ones too, sorted by their text.
func (v *View) Blocks() (list []state.Block, err error) {
	err = v.read(func(r Reading) error {
		notes := map[string]string{}
		err := r.Ascend(BlockNote.Prefix(), nil, func(key, value []byte) (bool, error) {
			notes[string(key[1:])] = string(value)
			return true, nil
		})
		if err != nil {
			return err
		}
		return Each(r, Block, func(b *StoredBlock) error {
			b.Note = cmp.Or(b.Note, notes[string(b.NoteID)])
			list = append(list, b.Block)
			return nil
		})
	})
	return list, err
}

// Blocked reports whether an address is blocked at a time in Unix milliseconds. It reads, locks and allocates only if the blocks
// may have changed since the last call. If the store fails, the previous blocks stay in force.
func (v *View) Blocked(addr netip.Addr, at int64) bool {
	table := v.blocks.table.Load()
	if !table.current(v.store.Epochs()) {
		table = v.blocks.reload(v)
	}
	return table != nil && table.contains(addr.Unmap(), at)
}

// knownBlocks is a View's copy of the blocks.
type knownBlocks struct {
	table   atomic.Pointer[blockTable] // nil until the first successful read
	reading sync.Mutex                 // lets only one request read the store after a change
}

func (k *knownBlocks) reload(v *View) *blockTable {
	k.reading.Lock()
	defer k.reading.Unlock()
	if epoch := v.Epoch(); !k.table.Load().current(v.store.Epochs()) {
		if list, err := v.Blocks(); err == nil {
			k.table.Store(newBlockTable(list, epoch))
		}
	}
	return k.table.Load()
}

// blockTable finds an address with one look-up for each prefix length in use. Only its epoch changes.
type blockTable struct {
	epoch   atomic.Uint64 // up to which the table is known to be right
	blocks  map[netip.Prefix]*state.Block
	lengths [2][]int // by family
}

func family(addr netip.Addr) int {
	if addr.Is4() {
		return 0
	}
	return 1
}

func newBlockTable(list []state.Block, epoch uint64) *blockTable {
	t := &blockTable{blocks: make(map[netip.Prefix]*state.Block, len(list))}
	t.epoch.Store(epoch)
	for i := range list {
		network, _ := netip.ParsePrefix(list[i].Network) // the rule has checked it
		t.blocks[network] = &list[i]
		if lengths := &t.lengths[family(network.Addr())]; !slices.Contains(*lengths, network.Bits()) {
			*lengths = append(*lengths, network.Bits())
		}
	}
	return t
}

func (t *blockTable) current(epochs *Epochs) bool {
	if t == nil {
		return false
	}
	if now, known := epochs.Now(), t.epoch.Load(); now != known {
		if epochs.Changed(state.OnBlocks, known) {
			return false
		}
		t.epoch.Store(now)
	}
	return true
}

func (t *blockTable) contains(addr netip.Addr, at int64) bool {
	for _, bits := range t.lengths[family(addr)] {
		if block := t.blocks[netip.PrefixFrom(addr, bits).Masked()]; block != nil && block.HoldsAt(at) {
			return true
		}
	}
	return false
}
