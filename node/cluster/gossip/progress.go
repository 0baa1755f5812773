package gossip

import (
	"encoding/binary"
	"sync"
)

// progress holds how far each peer has come in the log, as its answers to pings have told. It is safe for concurrent use.
type progress struct {
	own func() uint64 // see Config.Applied

	mu      sync.Mutex
	applied map[string]uint64 // by node id
}

func (p *progress) appendOwn(payload []byte) []byte {
	if p.own == nil {
		return payload
	}
	if index := p.own(); index > 0 {
		return binary.BigEndian.AppendUint64(payload, index)
	}
	return payload
}

func (p *progress) hear(id string, payload []byte) {
	if len(payload) < 8 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.applied == nil {
		p.applied = map[string]uint64{}
	}
	// A peer that rebuilds its state reports less for a while.
	p.applied[id] = max(p.applied[id], binary.BigEndian.Uint64(payload))
}

// AppliedBy returns the highest log index that a peer has reported to this process, or 0. The peer's disk must have the log up to
// that index, so the peer can tell from it that it has started on an old copy of the disk.
func (g *Gossip) AppliedBy(id string) uint64 {
	g.progress.mu.Lock()
	defer g.progress.mu.Unlock()
	return g.progress.applied[id]
}
