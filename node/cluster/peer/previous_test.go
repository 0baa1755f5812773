package peer

import (
	"crypto/tls"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"sluice/node/secret"
)

// holding returns the credentials of a node with these secrets, the current one first. authority is nil for derived certificates.
func holding(t *testing.T, secrets string, authority *peerAuthority) Credentials {
	t.Helper()
	var list [][]byte
	for text := range strings.FieldsSeq(secrets) {
		list = append(list, []byte(text))
	}
	keys, err := secret.DeriveClusterKeys(list[0], list[1:]...)
	if err != nil {
		t.Fatal(err)
	}
	self := secret.PeerIdentity{NodeID: newNodeID(), Cluster: "blue"}
	derived, err := newDerivedCredentials(keys, self, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	if authority == nil {
		return derived
	}
	files, err := newFileCredentials(authority.issue(t.TempDir(), self, time.Now()), derived, discard())
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// connect returns nil if both ends accept a connection.
func connect(t *testing.T, client, server Credentials) error {
	t.Helper()
	p, address := listenPeers(t, server)
	ln := p.listener(p.rpc, nil)
	defer ln.Close()
	go func() {
		if conn, err := ln.Accept(); err == nil {
			conn.Write([]byte("in"))
			conn.Close()
		}
	}()
	conn, err := dialerOf(t, client, address).dial(t.Context(), address, protoRPC)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(20 * time.Second))
	_, err = io.ReadFull(conn, make([]byte, len("in")))
	return err
}

func TestPreviousSecret_OneSharedSecretIsEnough(t *testing.T) {
	t.Parallel()
	for kind, authority := range map[string]*peerAuthority{"derived": nil, "own": newPeerAuthority(t)} {
		for _, tt := range []struct {
			a, b string
			want error
		}{
			{"new old", "old", nil},
			{"new old", "new old", nil},
			{"new old", "new", nil},
			{"new old", "old new", nil},
			{"new 1 2 3 4 5 6 7 old", "old", nil},
			{"new", "old", errOtherSecret},
			{"new old", "other older", errOtherSecret},
		} {
			for _, pair := range [][2]string{{tt.a, tt.b}, {tt.b, tt.a}} {
				if err := connect(t, holding(t, pair[0], authority), holding(t, pair[1], authority)); !errors.Is(err, tt.want) {
					t.Errorf("%s certificates: %q dials %q: %v, want %v", kind, pair[0], pair[1], err, tt.want)
				}
			}
		}
	}
}

// Anyone who connects to a node gets its certificates. They must not help a node with the old secret.
func TestPreviousSecret_AnotherNodesCertificateProvesNothing(t *testing.T) {
	t.Parallel()
	seen, err := holding(t, "new old", nil).(*derivedCredentials).certificate()
	if err != nil {
		t.Fatal(err)
	}
	outdated := holding(t, "old new", nil).(*derivedCredentials) // it trusts the server, so only the server can refuse
	outdated.cert = &tls.Certificate{
		Certificate: append([][]byte{outdated.cert.Certificate[0]}, seen.Certificate...), PrivateKey: outdated.cert.PrivateKey,
	}
	if err := connect(t, outdated, holding(t, "new", nil)); !isRefusedByPeer(err) {
		t.Errorf("the connection ends with %v, want a refusal by the server", err)
	}
}
