package authapi

import (
	"log/slog"
	"sync/atomic"
)

// clusterClient changes the replicated state and waits for this node to catch up with it. It is safe for concurrent use.
type clusterClient struct {
	cluster Cluster
	log     *slog.Logger

	catchUps         atomic.Int64  // requests that wait now
	catchUpsRejected atomic.Uint64 // requests that found too many waiting
}

// newClusterClient returns a client of c.
func newClusterClient(c Cluster, log *slog.Logger) *clusterClient {
	return &clusterClient{cluster: c, log: log}
}

// Fresh reports whether this node's state is recent enough to accept credentials by it.
func (s *clusterClient) Fresh() bool { return s.cluster.Fresh() }

// Queue returns how many requests wait for this node to catch up.
func (s *clusterClient) Queue() QueueCount {
	return QueueCount{Name: "catch_ups", Length: s.catchUps.Load(), Max: maxCatchUps, Rejected: s.catchUpsRejected.Load()}
}
