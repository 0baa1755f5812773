package raftfsm

import (
	"maps"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Nodes lists what is known of nodes as of the last applied entry, by id: of members, and of removed nodes as long as a roster or a
// leave names them. Wait-free; what is returned is shared and must not be changed. Errors: ErrClosed.
func (f *FSM) Nodes() ([]state.NodeInfo, error) {
	if f.current.Load() == nil {
		return nil, errReadClosed
	}
	return *f.nodes.Load(), nil
}

// Limiter returns the horizon and the rosters as of the last applied entry. Wait-free; the slices belong to the caller.
func (f *FSM) Limiter() state.LimiterState {
	l := *f.limiter.Load()
	l.Rosters = slices.Clone(l.Rosters)
	for i := range l.Rosters {
		l.Rosters[i].Nodes = slices.Clone(l.Rosters[i].Nodes)
	}
	l.Leaves = slices.Clone(l.Leaves)
	for i := range l.Leaves {
		l.Leaves[i].List = slices.Clone(l.Leaves[i].List)
	}
	l.Losses, l.StandIns = slices.Clone(l.Losses), slices.Clone(l.StandIns)
	l.Excesses = slices.Clone(l.Excesses)
	for i := range l.Losses {
		l.Losses[i].Marks = slices.Clone(l.Losses[i].Marks)
		l.Losses[i].Jumps = slices.Clone(l.Losses[i].Jumps)
	}
	return l
}

// Resets lists the generations of buckets as of the last applied entry, by the buckets' names. Wait-free; what is returned is
// shared and must not be changed. If it is called after Limiter, its result is at least as new: a node that uses a horizon must
// know every reset that was handed back before it.
func (f *FSM) Resets() []state.Reset { return *f.resets.Load() }

// Settings lists the versions of the settings that are kept as of the last applied entry, the oldest first; the last one is in
// force. Wait-free; what is returned is shared and must not be changed. If it is called after Limiter, its result is at least
// as new.
func (f *FSM) Settings() []state.Settings { return *f.settings.Load() }

// Level returns the cluster's level (state.Level) as of the last applied entry. Wait-free.
func (f *FSM) Level() uint64 { return f.level.Load() }

// GossipKeyring returns the gossip keyring as of the last applied entry; its version is 0 if no key was installed yet.
// Wait-free; what is returned is shared and must not be changed.
func (f *FSM) GossipKeyring() state.GossipKeyring { return *f.keyring.Load() }

// Subscribe registers fn. It is called after an entry or a restore may have changed the result of Limiter, Resets, Nodes,
// Settings, Level or GossipKeyring, or the certificates. It runs in Raft's goroutine and must not block. cancel ends the
// subscription, but does not wait for a running call.
func (f *FSM) Subscribe(fn func()) (cancel func()) {
	f.subscribersMu.Lock()
	defer f.subscribersMu.Unlock()
	id := f.nextSubscriber
	f.nextSubscriber++
	f.subscribers[id] = fn
	return func() {
		f.subscribersMu.Lock()
		defer f.subscribersMu.Unlock()
		delete(f.subscribers, id)
	}
}

func (f *FSM) announce() {
	f.subscribersMu.Lock()
	calls := make([]func(), 0, len(f.subscribers))
	for _, id := range slices.Sorted(maps.Keys(f.subscribers)) {
		calls = append(calls, f.subscribers[id])
	}
	f.subscribersMu.Unlock()
	for _, call := range calls {
		call()
	}
}

// reload refreshes the copies in memory that a committed batch has changed. The horizon comes last: see Resets and Settings.
func (f *FSM) reload(r record.Reader, b *batch.Batch) error {
	if b.Effects()&batch.ChangedResets != 0 {
		resets, err := record.All[state.Reset](r, record.Reset)
		if err != nil {
			return err
		}
		f.resets.Store(&resets)
	}
	if b.Effects()&batch.ChangedSettings != 0 {
		settings, err := record.All[state.Settings](r, record.Settings)
		if err != nil {
			return err
		}
		level, err := record.ReadLevel(r)
		if err != nil {
			return err
		}
		f.level.Store(level)
		f.settings.Store(&settings)
	}
	if b.Effects()&batch.ChangedKeyring != 0 {
		keyring, err := record.ReadGossipKeyring(r)
		if err != nil {
			return err
		}
		f.keyring.Store(keyring)
	}
	limiter, err := limiterAfter(r, f.limiter.Load(), b.Changes())
	if err != nil {
		return err
	}
	if changesNodes(b.Changes()) {
		nodes, err := record.All[state.NodeInfo](r, record.Node)
		if err != nil {
			return err
		}
		f.nodes.Store(&nodes)
	}
	f.limiter.Store(limiter)
	return nil
}

func changesNodes(changes map[string][]byte) bool {
	for key := range changes {
		if record.KindOf(key) == record.Node {
			return true
		}
	}
	return false
}

// limiterAfter is the limiter's state after the changes that were committed; before is the one that they were made on.
func limiterAfter(r record.Reader, before *state.LimiterState, changes map[string][]byte) (*state.LimiterState, error) {
	if _, whole := changes[string(record.AtLimiter)]; whole {
		return record.ReadLimiter(r)
	}
	after := *before // the lists are shared and never changed
	after.Horizon = max(after.Horizon, record.TimeOf(changes[string(record.AtHorizon)]))
	return &after, nil
}
