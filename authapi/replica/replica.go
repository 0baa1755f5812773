// Package replica is the replicated state as handlers use it: read, catch up, change once, write an audit event.
//
// Start with the contracts [State] and [Cluster], which the node implements, and then [Client.Propose].
//
// If the outcome of a change is unknown, Propose sends it again under the same request id, so the change happens at most
// once. [Found] catches up with the leader before it reports that something is missing. Otherwise a record that was just
// created on one node could be a 404 on the next.
//
// [Incidents] aggregates refusals before they reach the audit log. Without it, each invalid credential would be a write to
// every node's disk.
package replica

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"sluice/authapi/base/queue"
)

// Client changes the replicated state and waits for this node to catch up with it. It is safe for concurrent use.
type Client struct {
	cluster Cluster
	log     *slog.Logger

	catchUps         atomic.Int64  // requests that wait now
	catchUpsRejected atomic.Uint64 // requests that found too many waiting

	mu      sync.Mutex
	waiting map[string]int // the calls of CatchUpFor, by client

	abandoned chan *abandonedHold
}

// New returns a client of c.
func New(c Cluster, log *slog.Logger) *Client {
	return &Client{cluster: c, log: log, waiting: map[string]int{}, abandoned: make(chan *abandonedHold, maxAbandoned)}
}

// Fresh reports whether this node's state is recent enough to accept credentials by it.
func (c *Client) Fresh() bool { return c.cluster.Fresh() }

// Queue returns how many requests wait for this node to catch up.
func (c *Client) Queue() queue.Count {
	return queue.Count{Name: "catch_ups", Length: c.catchUps.Load(), Max: maxCatchUps, Rejected: c.catchUpsRejected.Load()}
}
