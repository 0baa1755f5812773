package node

import (
	"fmt"
	"log/slog"

	"sluice/node/admin"
	"sluice/node/cluster/peer"
	"sluice/node/config"
)

const (
	// ownFiles is the number of descriptors reserved for the node itself: database tables, logs, listeners, pipes and files being
	// written. A million accounts need a few hundred tables.
	ownFiles = 1024
	// leastFiles is the lowest limit with which a node starts. An open that fails during a compaction ends the process.
	leastFiles = 512
	// leastConns is the minimum number of client connections that remain if descriptors are scarce.
	leastConns = 64
)

// openFiles is how many file descriptors the process may have, and how many it can come to need.
type openFiles struct {
	limit  uint64 // 0: not known
	needed uint64
}

// filesNeeded returns how many descriptors the configuration can use at most.
func filesNeeded(c *config.Config) uint64 {
	n := ownFiles + c.HTTP.MaxConns + peer.MaxPendingHandshakes + config.MaxServers*peer.MaxConnsPerPeer
	if c.Admin.Listen != "" {
		n += admin.MaxConns
	}
	if c.GRPC.Listen != "" {
		n += c.GRPC.MaxConns
	}
	for _, r := range c.Routes {
		upstreams := len(r.Upstreams)
		if r.Upstream != "" {
			upstreams++
		}
		n += upstreams * r.MaxRequests
	}
	return uint64(n)
}

// checkFiles raises the limit of open files as far as allowed. If the configuration needs more, it lowers the number of
// connections to the public listener. Refusing clients is better than being unable to open the node's own files.
func checkFiles(c *config.Config, raise func() (uint64, error), log *slog.Logger) (files openFiles, maxConns int, err error) {
	files.needed, maxConns = filesNeeded(c), c.HTTP.MaxConns
	if files.limit, err = raise(); err != nil {
		log.Warn("limit of open files not known", "error", err)
		return openFiles{needed: files.needed}, maxConns, nil
	}
	if files.limit < leastFiles {
		return files, 0, fmt.Errorf("the process may have %d files open, and needs %d at least: raise the limit (ulimit -n, LimitNOFILE= of systemd)", files.limit, leastFiles)
	}
	if files.limit >= files.needed {
		return files, maxConns, nil
	}
	// The other maximums are rarely reached all at once, but strangers can fill the public listener.
	own := min(files.limit/2, ownFiles)
	maxConns = min(maxConns, int(max((files.limit-own)/2, leastConns)))
	log.Warn("the limit of open files is less than the configured connections need: the public listener takes fewer of them",
		"limit", files.limit, "needed", files.needed, "http_max_connections", c.HTTP.MaxConns, "taken", maxConns)
	return files, maxConns, nil
}
