// Package raftfsm is Sluice's replicated state: the state machine that applies Raft's committed entries to a Badger database.
//
// Start with [Open], which returns an [FSM] for raft.NewRaft, and [FSM.View] for reads. DESIGN.md has the guarantees, the
// packages below this one, and what happens in a crash. The package knows nothing of HTTP or gossip, and reads no clock.
//
// # Contents
//
//   - Opening and closing: [Config], [Open], [FSM.Close], [RemoveUnfinished].
//   - For Raft: [FSM.Apply], [FSM.ApplyBatch], [FSM.StoreConfiguration], [FSM.Snapshot], [FSM.Restore].
//   - Progress: [FSM.AppliedIndex], [FSM.WaitApplied], [FSM.Time], [FSM.Epoch].
//   - Accounts and credentials: [FSM.View], [View].
//   - The cluster's own state, kept in memory: [FSM.Nodes], [FSM.Limiter], [FSM.Resets], [FSM.Settings], [FSM.Level],
//     [FSM.GossipKeyring], [FSM.Subscribe].
//   - Backups: [FSM.Moment], [Moment], [Replacement], [Contents], [Section].
//   - Comparing replicas: [CheckpointID], [FSM.FollowCheckpoints], [Moment.Digest], [FSM.Digest].
//   - Snapshot files: [SnapshotHeader], [ReadSnapshotHeader], [CheckSnapshot], [InspectSnapshot].
//   - Disk space: [FSM.Storage], [Storage], [FSM.Size], [FSM.CollectValueLog].
//   - Errors: [ErrClosed], [ErrFailed], [ErrSnapshot], [ErrSchema], [ErrDamaged].
package raftfsm

import "sluice/raftfsm/record"

// View reads the state as of the last applied entry. [FSM.View] returns it; its methods are listed at [record.View].
type View = record.View

// ErrSchema means that a version with a different layout wrote the database.
var ErrSchema = record.ErrSchema
