package datadir

import "errors"

// ErrDataDirInUse means that another process holds the data directory.
var ErrDataDirInUse = errors.New("data directory is in use by another process")

// ErrNotDataDir means that data_dir is a directory with files that no node has put there. Nothing in it was changed.
var ErrNotDataDir = errors.New("data_dir is not a node's directory")

// ErrLeft means that the directory's node has left the cluster permanently. Move the directory aside and join as a new node.
var ErrLeft = errors.New("this node has left the cluster permanently")

// ErrRecovering means that a recovery of the data directory was interrupted.
var ErrRecovering = errors.New("a recovery of this data directory has begun and not ended: repeat `sluice cluster recover`")

// ErrDamaged means that a file of the data directory is not what the node has written.
var ErrDamaged = errors.New("the data directory is damaged")
