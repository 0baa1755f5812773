package apitest

import (
	"net"
	"net/netip"
	"testing"
)

// Peers says for a number of addresses whether a listener without a credential serves them, if it trusts TrustedPeer.
var Peers = map[string]bool{
	"127.0.0.1": true, "::1": true, "10.1.2.3": true, "172.16.0.1": true, "192.168.1.1": true, "100.64.0.1": true, "fd00::1": true,
	"::ffff:10.1.2.3": true, TrustedPeer.Addr().String(): true,
	"203.0.113.8": false, "172.32.0.1": false, "100.128.0.1": false, "2001:db8::1": false, "::ffff:203.0.113.8": false, "64:ff9b::cb00:7108": false,
}

// TrustedPeer is a proxy with a public address.
var TrustedPeer = netip.MustParsePrefix("203.0.113.7/32")

// ListenFor returns a listener on loopback whose connections all seem to come from peer.
func ListenFor(tb testing.TB, peer string) net.Listener {
	tb.Helper()
	ln, err := new(net.ListenConfig).Listen(tb.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	return peerListener{ln, &net.TCPAddr{IP: net.ParseIP(peer), Port: 1}}
}

type peerListener struct {
	net.Listener
	peer net.Addr
}

func (l peerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return peerConn{conn, l.peer}, nil
}

type peerConn struct {
	net.Conn
	peer net.Addr
}

func (c peerConn) RemoteAddr() net.Addr { return c.peer }
