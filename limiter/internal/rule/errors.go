package rule

import "errors"

var (
	// ErrConfig is returned by Open for an invalid Config. A retry does not help.
	ErrConfig = errors.New("limiter: invalid configuration")
	// ErrDamaged is returned by Open if the mark's file exists but neither copy in it is readable. Without the mark, the node
	// cannot know in which windows it has acted. Remove the limiter's files only after all those windows have ended.
	ErrDamaged = errors.New("limiter: mark file is damaged")
	// ErrInUse is returned by Open if another process holds the directory.
	ErrInUse = errors.New("limiter: directory is in use by another process")
	// ErrNotLeaving is returned by WriteBequest before Leave was called. A node cannot hand over shares that it is still
	// spending.
	ErrNotLeaving = errors.New("limiter: this node does not leave")
	// ErrLeaving is returned by StoreBequest if this node cannot be an heir, usually because it is leaving too. Try another
	// node.
	ErrLeaving = errors.New("limiter: this node takes no list")
	// ErrBequest is returned by StoreBequest if the bytes are not the named list, or if the list is too long for this node.
	ErrBequest = errors.New("limiter: malformed list")
)
