//go:build go1.27

package http2

import "net/http"

// ignorePriorities makes the streams of a connection take turns. With a client's priorities, one could starve, and be cut as too slow.
func ignorePriorities(server *http.Server) { server.DisableClientPriority = true }
