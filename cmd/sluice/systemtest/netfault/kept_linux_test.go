package netfault

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/checker"
)

// tcpBalancerAddress is that of deploy/haproxy-tcp.cfg, in the hub's namespace.
const tcpBalancerAddress = "127.0.0.1:443"

// tcpBalancerConfig returns deploy/haproxy-tcp.cfg with the first machines as its servers. It appends options to each.
func tcpBalancerConfig(t *testing.T, servers int, options string) string {
	var lines strings.Builder
	for machine := 1; machine <= servers; machine++ {
		fmt.Fprintf(&lines, "    server node%d %s:8080 %s\n", machine, nodeAddress(machine), options)
	}
	return regexp.MustCompile(`(?m)(^ *server .*\n)+`).ReplaceAllString(shipped(t, "haproxy-tcp.cfg"), lines.String())
}

// keeper is a client with one connection, which it keeps for as long as it can.
type keeper struct {
	http.Client
	connection atomic.Uint32 // the number of the latest one
}

func newKeeper(secure *tls.Config) *keeper {
	k := &keeper{Client: http.Client{Timeout: client.Timeout}}
	k.Transport = &http.Transport{TLSClientConfig: secure, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		k.connection.Store(names.Add(1))
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	return k
}

// startKeepers begins the campaign's clients of the TCP balancer.
func (l *load) startKeepers(run func(func(*rand.Rand))) {
	var key apiKey
	eventually(l.t, patience, "the clients of the TCP balancer have a key", func() (err error) {
		key, err = l.makeKey(l.writer, l.target(0), "triggers:read", map[string]any{"limit": 2 * 86_400 * probeLimit, "window": "day"})
		return err
	})
	for _, r := range []request{{path: "/api/v1/auth/verify?scope=triggers:read", key: key.secret}, {path: "/readyz?noleader&fresh"}} {
		for range nodes {
			k := newKeeper(nil)
			l.sendKept(k, r) // one after the other, so that each node gets one
			run(func(rng *rand.Rand) {
				defer k.CloseIdleConnections()
				for l.pause(checker.KeptPause) {
					status := l.sendKept(k, r)
					if status == http.StatusOK && rng.IntN(100) == 0 { // or a repaired node would get no clients
						k.CloseIdleConnections()
					}
				}
			})
		}
	}
}

func (l *load) sendKept(k *keeper, r request) (status int) {
	r.address = newAddress()
	seen := checker.KeptRequest{Span: checker.Span{Call: time.Now()}, Readiness: r.key == ""}
	res, _ := sendBy(l.ctx, &k.Client, "http://"+tcpBalancerAddress, r) // without a response, the status is checker.Unknown
	seen.Return, seen.Status, seen.Connection = time.Now(), res.status, k.connection.Load()
	l.record(func(h *checker.History) { h.Kept = append(h.Kept, seen) })
	return res.status
}

func keptSummary(h *checker.History) string {
	statuses, connections := map[int]int{}, map[uint32]bool{}
	for _, r := range h.Kept {
		statuses[r.Status]++
		connections[r.Connection] = true
	}
	return fmt.Sprintf("%d requests on %d connections through the TCP balancer, by status %v", len(h.Kept), len(connections), statuses)
}
