package node

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/node/report/tracing"
)

// tracingStop bounds the sending of the last spans when the node ends.
const tracingStop = 2 * time.Second

// openTracing starts tracing, if it is configured.
func (n *Node) openTracing() error {
	if n.cfg.Tracing.Endpoint == "" {
		return nil
	}
	c, err := n.cfg.Tracing.Load()
	if err != nil {
		return err
	}
	c.Cluster, c.Node, c.Version, c.Logger = n.cfg.Cluster, n.data.NodeID, n.opts.version, n.log.With("component", "tracing")
	n.tracing, err = tracing.Open(c)
	return err
}

// tracer returns the node's tracer, or nil if tracing is off.
func (n *Node) tracer() trace.Tracer {
	if n.tracing == nil {
		return nil
	}
	return n.tracing.Tracer()
}

// closeTracing sends the last spans.
func (n *Node) closeTracing() {
	if n.tracing == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), tracingStop)
	defer cancel()
	if err := n.tracing.Close(ctx); err != nil {
		n.log.Warn("the last spans were not sent", "component", "tracing", "error", err)
	}
}
