package departure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"

	"sluice/limiter"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// handoverDir holds the incoming lists, one file for each leaver, and this node's outgoing list. It is emptied at each start.
const handoverDir = "handover"

// Heir receives the lists of nodes that leave. Parts arrive in order, and each answer gives the next offset. So a sender can
// continue after a lost answer, or start over after the heir has restarted.
type Heir struct {
	dir    string
	store  func(leaver string, list [32]byte, r io.Reader) error
	mu     sync.Mutex
	coming map[string]*incoming // by leaver
	stored map[string][32]byte  // the newest list of a leaver
}

type incoming struct {
	list        [32]byte
	total, have int64
}

// OpenHeir removes unfinished lists from the data directory. store gets each list that has arrived whole.
func OpenHeir(data *datadir.Dir, store func(leaver string, list [32]byte, r io.Reader) error) (*Heir, error) {
	if err := os.RemoveAll(filepath.Join(data.Path(), handoverDir)); err != nil {
		return nil, fmt.Errorf("empty %s: %w", handoverDir, err)
	}
	dir, err := data.Sub(handoverDir)
	if err != nil {
		return nil, err
	}
	return &Heir{dir: dir, store: store, coming: make(map[string]*incoming), stored: make(map[string][32]byte)}, nil
}

// take stores one part. leaver is an authenticated node id, so it is safe as a file name.
func (h *Heir) take(leaver string, part handoffPart) (handoffReply, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if list, ok := h.stored[leaver]; ok && list == part.list {
		return handoffReply{Have: part.total, Stored: true}, nil // the answer was lost
	}
	in := h.coming[leaver]
	if in == nil || in.list != part.list || in.total != part.total || part.offset == 0 {
		in = &incoming{list: part.list, total: part.total}
		h.coming[leaver] = in
	}
	if part.offset != in.have || part.offset+int64(len(part.data)) > part.total {
		return handoffReply{Have: in.have}, nil
	}
	path := filepath.Join(h.dir, leaver)
	flags := os.O_WRONLY | os.O_CREATE
	if part.offset == 0 {
		flags |= os.O_TRUNC
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return handoffReply{}, fmt.Errorf("take in a list: %w", err)
	}
	_, err = f.WriteAt(part.data, part.offset)
	if err = errors.Join(err, f.Close()); err != nil {
		return handoffReply{}, fmt.Errorf("take in a list: %w", err)
	}
	if in.have += int64(len(part.data)); in.have < in.total {
		return handoffReply{Have: in.have}, nil
	}
	delete(h.coming, leaver)
	if f, err = os.Open(path); err != nil {
		return handoffReply{}, fmt.Errorf("take in a list: %w", err)
	}
	err = errors.Join(h.store(leaver, part.list, f), f.Close(), os.Remove(path))
	switch {
	case errors.Is(err, limiter.ErrLeaving), errors.Is(err, limiter.ErrHandoff), errors.Is(err, limiter.ErrConfig):
		return handoffReply{}, &peer.RefusedError{Reason: err.Error()}
	case err != nil:
		return handoffReply{}, err
	}
	h.stored[leaver] = part.list
	return handoffReply{Have: part.total, Stored: true}, nil
}

func (d *Departure) serveHandoff(_ context.Context, caller string, part handoffPart) (handoffReply, error) {
	if d.cfg.Limiter() == nil {
		return handoffReply{}, state.ErrUnavailable
	}
	if d.cfg.Draining() {
		return handoffReply{}, &peer.RefusedError{Reason: "this node is stopping too"}
	}
	return d.cfg.Heir.take(caller, part)
}
