// Package authapi is the HTTP surface of a node: accounts, sessions, API keys, the forward-auth check, the gateway to
// configured upstreams, and the documents that describe them.
//
// Start with [New], which takes everything a [Server] needs as a [Config], and [Server.Serve]. What the handlers read
// and change of the cluster is behind four interfaces (replica.State, replica.Cluster, policy.Limits, credential.Sealer); package
// authtest has fakes of all four.
//
// Every response is well-formed and carries a request id, whatever went wrong. All responses except those of /livez and /readyz
// also carry the limit headers. Errors reveal no internals. A cached credential is checked without a disk, a global lock or an
// allocation. Nothing of a request is kept after its handler has returned.
//
// The package knows neither Raft nor gossip, and opens no listeners: it serves those that it is given.
//
// It only puts the API together (build.go). The packages below it do the work, and their package comments explain the design.
// CONTRIBUTING.md lists them.
package authapi
