package edge

import (
	"strings"
	"time"
)

// groupOf is the group of one of Sluice's own routes.
func groupOf(r *Endpoint) routeGroup {
	switch {
	case r.verify != 0:
		return groupVerify
	case r.Layer == LayerNone:
		return groupHealth
	case r.Layer == LayerDocuments:
		return groupDocuments
	case r.Lean:
		return groupCheck
	}
	for _, word := range []string{"/register", "/login", "/refresh", "/exchange", "/password", "/callback"} {
		if strings.HasSuffix(r.Pattern, word) {
			return groupSignIn
		}
	}
	return groupAPI
}

// CacheCount holds the figures of a cache, counted from the server's start.
type CacheCount struct {
	Hits, Misses  uint64
	Entries, Room int // current size, and an estimate of the capacity
	Bytes         int64
}

// CredentialCache returns the figures of the credential cache. Invalid credentials count as misses.
func (e *Edge) CredentialCache() CacheCount {
	var n CacheCount
	size := e.cfg.Credentials.CacheSize()
	n.Entries, n.Room, n.Bytes = size.Entries, size.Room, size.Bytes
	n.Hits, n.Misses = e.requests.Looks()
	return n
}

// count counts a call that has its response. A check that came over another protocol is counted there.
func (e *Edge) count(c *Call, now time.Time) {
	stats := e.requests.Unrouted
	if c.to.route != nil {
		stats = c.to.route.stats
	}
	if stats != nil {
		e.requests.Add(stats, c.buf.stripe, c.HTTP.Response.StatusCode(), now.Sub(c.Now)+c.delay)
	}
}

// Traffic returns the counters of requests.
func (e *Edge) Traffic() *Traffic { return e.requests }
