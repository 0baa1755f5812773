//go:build !race

package nodetest

import "time"

// RaftTimeout is the heartbeat and election time-out of all nodes. It is the product's default. A longer one would slow every
// test down, because a new cluster waits this long for its first election.
const RaftTimeout = time.Second
