//go:build race

package nodetest

// RaftTimeout is the heartbeat and election time-out of all nodes. The race detector makes stalls longer and more frequent.
const RaftTimeout = Stall
