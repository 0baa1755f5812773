package consensus

import "errors"

// ErrLogLost means that a member's log is missing, or ends before an entry that the node has applied. If the node continued, it
// could vote twice in one term. Remove the node from the cluster, move the directory aside and join as a new node.
var ErrLogLost = errors.New("the log of a node that had joined a cluster is gone")

// ErrNoSpace means that the free space is below the threshold of storage.critical_free_bytes and storage.critical_free_percent.
// The node can start once there is more.
var ErrNoSpace = errors.New("no space to start on")

// errTransferStuck: Raft never ended a transfer of its leadership. Only a new start does.
var errTransferStuck = errors.New("raft takes no entries because it still hands its leadership over")

// errLogSuperseded: the node's log was longer than the snapshot that replaced it. The next start follows the leader.
var errLogSuperseded = errors.New("a snapshot has replaced a log that the cluster does not have: the node has to start again to follow")

// ErrNoSuccessor is the error if no other voter can lead just now. Nothing has happened then.
var ErrNoSuccessor = errors.New("no other voter can take the leadership")
