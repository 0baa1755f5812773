// Package node runs one Sluice node: it reads the configuration, opens the data directory, forms or finds the cluster,
// replicates the state through Raft, gossips the limiter's packets and serves the public API.
//
// Start with [Open], which returns a running [Node], and [Node.Run], which waits until it ends. config.Load reads the
// configuration for Open. DESIGN.md is the guide to the code, and the top of start.go explains the order of start and stop.
// The comment of each package explains its design.
//
// Guarantees. Two processes never share a data directory. A cluster is formed once, by all initial members together, never by a
// count or a timeout. A node that lost its log but not its identity refuses to start. Every connection between nodes is mutually
// authenticated under the cluster secret before any of its data is trusted.
//
// A node that cannot trust its disk exits with code 3 and relies on a supervisor to restart it. [NeedsOperator] identifies the
// failures that a restart does not fix. docs/operate/runbook.md describes each failure and its remedy.
//
// Package authapi handles the payloads of the public API. This package only implements the small interfaces that authapi needs.
package node
