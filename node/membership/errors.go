package membership

import "errors"

// ErrNotMember means that this data directory has agreed to form one cluster, but the initial members belong to another.
var ErrNotMember = errors.New("the cluster exists already and this node is not a member of it")

// ErrFormationChanged means that an initial member lost its data directory during formation, so it is unknown whether the
// cluster was formed. All initial members have to start over with empty data directories.
var ErrFormationChanged = errors.New("an initial member changed its identity while the cluster was being formed")

// ErrRemoved means that the cluster removed this node from its configuration.
var ErrRemoved = errors.New("this node was removed from the cluster")

// ErrSuperseded means that the cluster was recovered without this node, and that this node finds no leader of its own.
var ErrSuperseded = errors.New("the cluster was recovered without this node")

// errNewerCluster is logged for a peer whose cluster was recovered from this one.
var errNewerCluster = errors.New(`it belongs to a cluster that was recovered from this one: see "Two clusters serve" in docs/operate/runbook.md`)

// ErrTwin means that another process runs with a copy of this data directory. Move this one aside and join as a new node.
var ErrTwin = errors.New("the data directory is a copy of a running node's")
