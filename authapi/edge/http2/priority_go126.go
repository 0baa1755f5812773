//go:build !go1.27

package http2

import "net/http"

// ignorePriorities has nothing to do, because the streams of a connection take turns anyway.
func ignorePriorities(*http.Server) {}
