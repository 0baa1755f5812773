package authapi

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/warning"
)

// SetDraining makes /readyz answer 503 from now on, so that load balancers stop sending requests here. Requests are
// still served, but each response ends its connection.
func (s *Server) SetDraining() { s.draining.Store(true) }

// checks returns the node's health checks together with the server's. ready is true if no check has failed.
func (s *Server) checks() (list []replica.HealthCheck, ready bool) {
	list = s.cfg.Cluster.Health()
	if s.draining.Load() || s.shutDown.Load() {
		list = append(list[:len(list):len(list)], replica.HealthCheck{Name: "draining", Err: errDraining})
	}
	if check, ok := s.ProxyCheck(); ok {
		list = append(list[:len(list):len(list)], check)
	}
	ready = true
	for i := range list {
		ready = ready && list[i].Err == nil
	}
	return list, ready
}

func handleLivez(c *edge.Call) error {
	c.WriteText(http.StatusOK, "ok\n")
	return nil
}

func (s *Server) handleReadyz(c *edge.Call) error {
	if !s.cfg.Cluster.Fresh() {
		c.HTTP.Response.Header.Set("X-Envoy-Degraded", "1") // Envoy then prefers the other nodes
	}
	c.WriteText(s.Readyz(c.HTTP.QueryArgs().Has))
	return nil
}

// passes reports whether /readyz returns 200 with these checks and query parameters.
func (s *Server) passes(list []replica.HealthCheck, noleader, fresh bool) bool {
	fails := slices.ContainsFunc(list, func(check replica.HealthCheck) bool { return check.Fails(noleader, fresh) })
	return !fails && (!fresh || s.cfg.Cluster.Fresh())
}

// reviewEvery is half the interval of the shipped load balancers' health checks.
const reviewEvery = 250 * time.Millisecond

// review follows the node's health until done is closed. It lets the clients go whenever the node fails /readyz?noleader&fresh.
func (s *Server) review(done <-chan struct{}) {
	for {
		list := s.cfg.Cluster.Health()
		s.Edge.ReviewReadiness(s.passes(list, false, false))
		s.Edge.ReviewConnections(s.standing(list))
		select {
		case <-done:
			return
		case <-tick.Next(reviewEvery):
		}
	}
}

func (s *Server) standing(list []replica.HealthCheck) (standing conn.Standing) {
	switch {
	case !s.passes(list, true, false):
		standing = conn.Failing
	case !s.passes(list, true, true):
		standing = conn.Avoided
	}
	if s.cfg.Auth.ServeStale && !s.cfg.Cluster.Fresh() { // it accepts credentials, whatever else fails
		standing |= conn.Avoided
	}
	if s.draining.Load() {
		standing |= conn.Stopping
	}
	if standing != conn.Preferred && s.cfg.Cluster.Sole() {
		standing |= conn.Sole
	}
	return standing
}

// Readyz returns the response of /readyz. has reports whether the query has a parameter. Safe for concurrent use.
//
// If the leader fails, all other nodes are without one at the same moment, and still decide. A balancer that acts on one failed
// check would have no node left, so it asks with ?noleader. It adds &fresh to find the nodes that it should prefer to those that
// serve from an old state. With ?verbose, the text lists the checks.
func (s *Server) Readyz(has func(parameter string) bool) (status int, text string) {
	list, _ := s.checks()
	if has("verbose") {
		for _, check := range list {
			switch {
			case check.Err != nil:
				text += "[-] " + check.Name + ": " + check.Err.Error()
			case check.Degraded != "":
				text += "[!] " + check.Name + ": " + check.Degraded
			default:
				text += "[+] " + check.Name + ": ok"
			}
			if check.Detail != "" {
				text += " (" + check.Detail + ")"
			}
			text += "\n"
		}
	}
	if !s.passes(list, has("noleader"), has("fresh")) {
		return http.StatusServiceUnavailable, text + "not ready\n"
	}
	return http.StatusOK, text + "ready\n"
}

type healthCheck struct {
	Name     string `json:"name"`
	OK       bool   `json:"ok"`
	Detail   string `json:"detail,omitempty"`
	Degraded string `json:"degraded,omitempty"`
}

type healthAnswer struct {
	Status  string        `json:"status"` // "ready" or "not_ready"
	NodeID  string        `json:"node_id"`
	Version string        `json:"version"`
	Leader  bool          `json:"leader"`
	Time    string        `json:"time"`
	Checks  []healthCheck `json:"checks"`
}

func (s *Server) handleHealth(c *edge.Call) error {
	list, ready := s.checks()
	answer := healthAnswer{
		Status: "ready", NodeID: s.cfg.NodeID, Version: s.cfg.Version, Leader: s.cfg.Cluster.Leader(),
		Time: c.Now.UTC().Format(time.RFC3339), Checks: make([]healthCheck, 0, len(list)),
	}
	status := http.StatusOK
	if !ready {
		answer.Status, status = "not_ready", http.StatusServiceUnavailable
	}
	for _, check := range list {
		line := healthCheck{Name: check.Name, OK: check.Err == nil, Detail: check.Detail, Degraded: check.Degraded}
		if check.Err != nil && line.Detail == "" {
			line.Detail = check.Err.Error()
		}
		answer.Checks = append(answer.Checks, line)
	}
	return c.WriteJSON(status, answer)
}

// Serves reports whether the node is ready, or serves without a leader. Safe for concurrent use.
func (s *Server) Serves() bool {
	_, serves := s.servingChecks()
	return serves
}

// servingChecks is checks for probes that cannot ask with ?noleader, such as those of gRPC.
func (s *Server) servingChecks() (list []replica.HealthCheck, serves bool) {
	list, _ = s.checks()
	return list, !slices.ContainsFunc(list, func(check replica.HealthCheck) bool { return check.Err != nil && !check.Tolerated })
}

// errDraining is the reason of /readyz while the node is being shut down.
var errDraining = errors.New("shutting down")

// ProxyCheck returns the health check that warns of a proxy that seems to be missing in the trusted ones. ok is false if there was
// no sign of one in the last ten minutes. Safe for concurrent use.
func (s *Server) ProxyCheck() (check replica.HealthCheck, ok bool) {
	for _, kind := range warning.Kinds {
		if kind.Check != "" && s.Warnings.IsOn(kind) {
			return replica.HealthCheck{Name: "trusted_proxies", Degraded: kind.Check}, true
		}
	}
	return replica.HealthCheck{}, false
}
