package netfault

import (
	"net/http"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

func (s *tcpSite) cutOff(node int) {
	for _, other := range others(node) {
		cut(s.t, node, other)
		cut(s.t, other, node)
	}
}

func TestTCPBalancer_CutOff_Long(t *testing.T) {
	longtest.Skip(t)
	s := startTCPSite(t, "refuse")
	s.wantClientsLeave(s.cutOff)
}

func TestTCPBalancer_FullDisk_Long(t *testing.T) {
	longtest.Skip(t)
	s := startTCPSite(t, "refuse")
	s.wantClientsLeave(func(node int) { t.Cleanup(fillDisk(t, s.disk(node))) })
}

func (s *tcpSite) wantClientsLeave(harm func(node int)) {
	const within = 3 * time.Second
	bad := others(s.leader())[0]
	wantStreams, finish := s.startStreams(others(bad)...), s.startCustomers()
	harm(bad)
	down := s.awaitDown(bad)
	var failed, total int
	var last visit
	for _, c := range finish(down.Add(3 * within)) {
		total += len(c.visits)
		for _, v := range c.visits {
			if v.err != nil {
				failed++
			}
			stayed := v.err != nil || v.node == bad
			if stayed && v.at.After(last.at) {
				last = v
			}
		}
	}
	wantStreams()
	late := last.at.Sub(down)
	s.t.Logf("%d of %d requests failed; the last that failed or reached the node came %v after the mark", failed, total, late)
	if late > within {
		s.t.Errorf("got %d at node%d (%v), want only successes at other nodes from %v after the mark", last.status, last.node, last.err, within)
	}
}

func TestTCPBalancer_RevokedKey_Long(t *testing.T) {
	longtest.Skip(t)
	const within = 15 * time.Second
	s := startTCPSite(t, "serve")
	leader := s.leader()
	bad := others(leader)[0]
	finish, began := s.startCustomers(), time.Now()
	s.cutOff(bad)
	s.operate(leader, "key", "revoke", "customer")
	var late time.Duration
	for _, c := range finish(began.Add(within + 2*time.Second)) {
		for _, v := range c.visits {
			if v.err == nil {
				late = max(late, v.at.Sub(began))
			}
		}
		// An address that keeps sending a revoked key gets a 429.
		if last := c.visits[len(c.visits)-1]; last.status != http.StatusUnauthorized && last.status != http.StatusTooManyRequests {
			t.Errorf("a customer of node%d ends with %d (%v), want a refusal of its key", c.home, last.status, last.err)
		}
	}
	t.Logf("the revoked key last passed %v after the cut", late)
	if late > within {
		t.Errorf("the key passed for %v, want at most %v", late, within)
	}
	for query, want := range map[string]int{"noleader": http.StatusOK, "noleader&fresh": http.StatusServiceUnavailable} {
		r := request{path: "/readyz?" + query}
		s.must(bad, want, r)
		if err := expect(want)(sendBy(t.Context(), client, "http://"+nodeAddress(bad)+":7102", r)); err != nil {
			t.Errorf("%s at the admin listener: %v", r.path, err)
		}
	}
}

func TestTCPBalancer_RollingRestart_Long(t *testing.T) {
	longtest.Skip(t)
	s := startTCPSite(t, "refuse")
	for node := 1; node <= nodes; node++ {
		s.wantOthersUndisturbed(node, func() {
			s.stop(t, node)
			s.start(t, node)
			s.awaitNodes()
		})
	}
}

func TestTCPBalancer_KilledLeader_Long(t *testing.T) {
	longtest.Skip(t)
	s := startTCPSite(t, "refuse")
	leader := s.leader()
	s.wantOthersUndisturbed(leader, func() { s.kill(t, leader) })
}

// wantOthersUndisturbed ends a node. Each of its customers may lose the one request that is under way. The others keep their connections.
func (s *tcpSite) wantOthersUndisturbed(node int, end func()) {
	wantStreams, finish := s.startStreams(others(node)...), s.startCustomers()
	<-time.After(5 * time.Second)            // a node that serves ends only connections of this age
	until := time.Now().Add(7 * time.Second) // beyond auth.max_staleness
	end()
	var failed, total int
	for _, c := range finish(until) {
		var failures []error
		for _, v := range c.visits {
			if v.err != nil {
				failures = append(failures, v.err)
			}
		}
		failed, total = failed+len(failures), total+len(c.visits)
		if len(failures) > 0 {
			s.t.Logf("a customer of node%d first failed with: %v", c.home, failures[0])
		}
		allowed := 0
		if c.home == node {
			allowed = 1
		} else if first, last := c.visits[0].connection, c.visits[len(c.visits)-1].connection; last != first {
			s.t.Errorf("a customer of node%d ends on connection %d, want it to keep %d", c.home, last, first)
		}
		if len(failures) > allowed {
			s.t.Errorf("a customer of node%d got %d failures, want at most %d", c.home, len(failures), allowed)
		}
	}
	wantStreams()
	s.t.Logf("node%d ends: %d of %d requests failed", node, failed, total)
}
