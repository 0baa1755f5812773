package authapi

import (
	"net/http"
	"time"
)

// startPatience is how long a request waits for a node that was just started. An election takes about as long.
const startPatience = 2 * time.Second

// hasStarted reports whether the node has been fit for traffic. It is for the hot path.
func (s *edge) hasStarted() bool {
	if s.cfg.Started == nil {
		return true
	}
	select {
	case <-s.cfg.Started:
		return true
	default:
		return false
	}
}

// awaitStart returns once the node has been fit for traffic, and after startPatience at the latest.
func (s *edge) awaitStart() {
	if s.hasStarted() {
		return
	}
	timer := time.NewTimer(startPatience)
	defer timer.Stop()
	select {
	case <-s.cfg.Started:
	case <-timer.C:
	}
}

// holdUntilStart is the server's, but for probes. What was read before the wait is read again.
func (s *edge) holdUntilStart(c *call) {
	if s.hasStarted() {
		return
	}
	path := c.ctx.Request.URI().PathOriginal()
	if s.ping(path) != nil && (string(path) != "/" || string(c.ctx.Method()) == http.MethodOptions) {
		return
	}
	s.awaitStart()
	c.now = s.clock()
	c.use(s.routing.Load())
}
