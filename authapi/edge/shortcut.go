package edge

import (
	"slices"

	"sluice/authapi/conn"
)

// shortcut returns the short way for forward-auth checks and Lean routes. It takes only requests that cannot reach the gateway,
// which reads from connections and hijacks them.
func (e *Edge) shortcut() *conn.Shortcut {
	return &conn.Shortcut{
		Path: func(path []byte) bool {
			return isVerifyPath(path) || slices.ContainsFunc(e.leanPaths, func(lean string) bool { return lean == string(path) })
		},
		Host: func(path, host []byte) bool { return e.apiHost(host) || isVerifyPath(path) },
	}
}

// isVerifyPath reports whether path is that of a forward-auth check, without escapes. These are served on every host.
func isVerifyPath(path []byte) bool {
	_, envoy := envoyRest(path)
	return envoy || string(path) == verifyPath || string(path) == verifyNginxPath
}
