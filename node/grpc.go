package node

import (
	"context"
	"errors"
	"fmt"
	"net"

	"sluice/authapi/check/grpcapi"
)

// listenGRPC serves gRPC and Gubernator's clients, if configured. Both listeners are off by default, because they trust the
// callers in internal networks.
func (n *Node) listenGRPC() error {
	if address := n.cfg.Gubernator.Listen; address != "" {
		ln, err := net.Listen("tcp", address)
		if err != nil {
			return fmt.Errorf("listen for gubernator's clients: %w", err)
		}
		n.gubernatorListener = ln
		n.wg.Go(func() {
			if err := n.api.ServeGubernator(ln); err != nil {
				n.fail(err)
			}
		})
		n.log.Info("listening", "gubernator", ln.Addr().String())
	}
	g := n.cfg.GRPC
	if g.Listen == "" {
		return nil
	}
	c, err := g.Load()
	if err != nil {
		return err
	}
	c.Logger, c.Tracer = n.log.With("component", "grpc"), n.tracer()
	if g.TLSCert != "" {
		if n.grpcCertificates, err = n.openCertificates("grpc", g.TLSCert, g.TLSKey, g.ClientCA, n.log.With("component", "grpc")); err != nil {
			return err
		}
		c.TLS = n.grpcCertificates.GRPCTLS()
	}
	if n.grpcListener, err = net.Listen("tcp", g.Listen); err != nil {
		return fmt.Errorf("listen for grpc: %w", err)
	}
	n.grpc = grpcapi.New(n.api.GRPC(c))
	n.wg.Go(func() {
		if err := n.grpc.Serve(n.grpcListener); err != nil {
			n.fail(err)
		}
	})
	n.log.Info("listening", "grpc", n.grpcListener.Addr().String(), "tls", c.TLS != nil)
	return nil
}

// shutdownClients finishes the calls of all clients until ctx ends, over HTTP and gRPC side by side: they share the time.
func (n *Node) shutdownClients(ctx context.Context) error {
	if n.grpc == nil {
		return n.api.Shutdown(ctx)
	}
	ended := make(chan error, 1)
	go func() { ended <- n.grpc.Shutdown(ctx) }()
	return errors.Join(n.api.Shutdown(ctx), <-ended)
}

// GRPCAddr returns the address of the gRPC listener, or nil if it is off.
func (n *Node) GRPCAddr() net.Addr { return addrOf(n.grpcListener) }

// GubernatorAddr returns the address of the listener for Gubernator's clients without a key, or nil if it is off.
func (n *Node) GubernatorAddr() net.Addr { return addrOf(n.gubernatorListener) }

func addrOf(ln net.Listener) net.Addr {
	if ln == nil {
		return nil
	}
	return ln.Addr()
}
