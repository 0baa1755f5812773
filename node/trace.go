package node

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/node/tracing"
)

// tracingStop bounds the sending of the last spans when the node ends.
const tracingStop = 2 * time.Second

// openTracing starts tracing, if it is configured.
func (n *Node) openTracing() error {
	c := n.cfg.Tracing
	if c.Endpoint == "" {
		return nil
	}
	headers, err := c.ReadHeaders()
	if err != nil {
		return err
	}
	roots, err := c.ReadRoots()
	if err != nil {
		return err
	}
	n.tracing, err = tracing.Open(tracing.Config{
		Endpoint: c.Endpoint, Headers: headers, RootCAs: roots, SampleOneIn: c.SampleOneIn, Timeout: time.Duration(c.Timeout), Queue: c.Queue,
		Cluster: n.cfg.Cluster, Node: n.data.NodeID, Version: n.opts.version, Logger: n.log.With("component", "tracing"),
	})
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
