//go:build !linux

package nodecli

// readAs reports false: only Linux lets one thread read files as another user.
func readAs(nodeUser, func()) bool { return false }
