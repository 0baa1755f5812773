package rule

import "errors"

var (
	// ErrConfig is returned by Open for an invalid Config. A retry does not help.
	ErrConfig = errors.New("limiter: invalid configuration")
	// ErrDamaged is returned by Open if the high-water mark is unreadable, or is missing although records of spending exist. The
	// mark is the latest time at which the node may have acted. Without it, the node cannot know in which windows it has spent.
	// Remove the limiter's files only after all those windows have ended.
	ErrDamaged = errors.New("limiter: mark file is damaged")
	// ErrInUse is returned by Open if another process holds the directory.
	ErrInUse = errors.New("limiter: directory is in use by another process")
	// ErrNotLeaving is returned by WriteHandoff if Leave has not been called, because a node cannot hand over shares that it is
	// still spending.
	ErrNotLeaving = errors.New("limiter: this node does not leave")
	// ErrLeaving is returned by StoreHandoff if this node cannot take over the shares of a leaving node, usually because this
	// node is leaving too. Try another node.
	ErrLeaving = errors.New("limiter: this node takes no list")
	// ErrHandoff is returned by StoreHandoff if the bytes are not the expected handoff (a leaving node's list of what it has
	// spent), or if the handoff is too long for this node.
	ErrHandoff = errors.New("limiter: malformed list")
)
