package netfault

import (
	"context"
	"net/http"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// TestHTTP2_BusyClientLeavesCutOffNode_Long has a client whose connection is never idle, because it carries an endless stream.
// Its further requests must move to another node, and the stream must go on.
func TestHTTP2_BusyClientLeavesCutOffNode_Long(t *testing.T) {
	longtest.Skip(t)
	for _, onFailure := range []string{"refuse", "serve"} {
		t.Run(onFailure, func(t *testing.T) {
			const within = 10 * time.Second
			s := startTCPSiteWith(t, onFailure, true)
			bad := others(s.leader())[0]
			k := s.connect(bad)
			first := k.connection.Load()
			ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
			defer cancel()
			r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+tcpBalancerAddress+"/stream", nil)
			r.Header.Set("X-API-Key", s.key)
			stream, err := k.Transport.RoundTrip(r) // a stream outlasts the client's timeout
			if err != nil || stream.StatusCode != http.StatusOK || stream.ProtoMajor != 2 {
				t.Fatalf("got %v, %v, want a 200 over HTTP/2", stream, err)
			}
			defer stream.Body.Close()
			last := s.visit(k, http.MethodPost)
			if last.node != bad || last.connection != first {
				t.Fatalf("got %+v, want node%d on the stream's connection %d", last, bad, first)
			}

			began := time.Now()
			s.cutOff(bad)
			for pace := time.Tick(100 * time.Millisecond); time.Since(began) < within+5*time.Second; <-pace {
				if v := s.visit(k, http.MethodPost); v.err != nil || v.node == bad {
					last = v
				}
			}
			late := last.at.Sub(began)
			t.Logf("the last request that failed or reached the node came %v after the cut", late)
			if late > within {
				t.Errorf("got %d at node%d (%v), want only successes at other nodes from %v after the cut", last.status, last.node, last.err, within)
			}
			s.wantRanUntil(time.Now(), bad, stream.Body)
		})
	}
}
