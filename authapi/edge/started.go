package edge

import (
	"net/http"
	"time"
)

// startTimeout is how long a request waits for a node that was just started. An election takes about as long.
const startTimeout = 2 * time.Second

// hasStarted reports whether the node has ever been ready. It does not block.
func (e *Edge) hasStarted() bool {
	if e.cfg.Started == nil {
		return true
	}
	select {
	case <-e.cfg.Started:
		return true
	default:
		return false
	}
}

// AwaitStart waits until the node has first become ready, for two seconds at most.
func (e *Edge) AwaitStart() {
	if e.hasStarted() {
		return
	}
	timer := time.NewTimer(startTimeout)
	defer timer.Stop()
	select {
	case <-e.cfg.Started:
	case <-timer.C:
	}
}

// holdUntilStart calls AwaitStart unless the request is a health probe. Then it reads the time and the settings again.
func (e *Edge) holdUntilStart(c *Call) {
	if e.hasStarted() {
		return
	}
	path := c.HTTP.Request.URI().PathOriginal()
	if e.ping(path) != nil && (string(path) != "/" || string(c.HTTP.Method()) == http.MethodOptions) {
		return
	}
	e.AwaitStart()
	c.Now = e.clock()
	c.use(e.routing.Load())
}
