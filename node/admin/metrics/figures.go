package metrics

import (
	"runtime"
	runtimemetrics "runtime/metrics"
	"strings"
	"syscall"
	"time"

	"sluice/authapi/base/histogram"
	"sluice/authapi/web"
	"sluice/authapi/web/console"
	"sluice/limiter"
	"sluice/node/admin/history"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
)

// Figures reads the few values whose history the node keeps itself. It costs a small part of a scrape.
func (src *Sources) Figures() history.Reading {
	var limits limiter.Stats
	if l := src.Limits.Limiter(); l != nil {
		limits = l.Stats()
	}
	disks := src.Disks.Stats()
	tables, values := src.FSM.Size()
	health := scrape{Sources: src, checks: src.Health()}
	r := history.Reading{
		Counters: map[string]float64{
			"requests_ok": 0, "requests_limited": 0, "requests_denied": 0, "requests_invalid": 0, "requests_failed": 0, "grpc_calls": 0,
			"decisions_admitted": float64(limits.Admitted), "decisions_refused": float64(limits.Refused),
			"decisions_undecided": float64(limits.Undecided), "decisions_waited": float64(limits.Waits),
			"units_moved": float64(limits.UnitsGiven), "limit_waits_timed_out": float64(limits.WaitTimeouts),
			"gossip_bytes": float64(limits.GossipBytes + limits.TransferBytes),
		},
		Refused: map[string]float64{},
		Levels: map[string]float64{
			"nodes_ready": flag(health.ready()), "connections": float64(src.API.Acceptor.Connections().Open), "buckets": float64(limits.Buckets),
			"state_bytes": float64(tables + values),
		},
		Quantiles: src.quantiles(disks),
		Facts:     src.facts(disks),
	}
	r.Facts.UnitsBeyondLimits = limits.Audit.Overadmitted
	for _, n := range src.API.Edge.Traffic().Requests() {
		if n.Route != "/livez" && n.Route != "/readyz" && !strings.HasPrefix(n.Route, console.Path) {
			r.Counters[outcomeOf(n.Status)] += float64(n.Count)
		}
	}
	for _, d := range src.API.Edge.Live().Decisions() {
		r.Refused[d.Policy] = float64(d.Refused)
	}
	if src.GRPC != nil {
		for _, c := range src.GRPC.Calls() {
			r.Counters["grpc_calls"] += float64(c.Count)
		}
	}
	readProcess(&r)
	// Passwords are hashed in another process, which keeps a core busy for as long as a hash takes.
	r.Facts.CPUSeconds = r.Counters["cpu_cores"] + src.API.Passwords.Count().Hashes.Sum.Seconds()
	return r
}

// outcomeOf returns the series that counts the requests with a status.
func outcomeOf(status string) string {
	switch {
	case status == "429", status == "402":
		return "requests_limited"
	case status == "401", status == "403":
		return "requests_denied"
	case status < "400":
		return "requests_ok"
	case status < "500":
		return "requests_invalid"
	}
	return "requests_failed"
}

func (src *Sources) quantiles(disks consensus.DiskStats) map[string]history.Quantile {
	groups := map[string]histogram.Reading{}
	for _, d := range src.API.Edge.Traffic().RequestDurations() {
		groups[d.Group] = d.Reading
	}
	checks := groups["verify"]
	add := func(r histogram.Reading) { // all have histogram.Bounds
		for i, n := range r.Counts {
			checks.Counts[i] += n
		}
	}
	add(groups["check"])
	if src.GRPC != nil {
		for _, d := range src.GRPC.Durations() {
			add(d.Reading)
		}
	}
	return map[string]history.Quantile{
		"check_p50_seconds": {Q: 0.5, Of: checks}, "check_p99_seconds": {Q: 0.99, Of: checks},
		"gateway_p99_seconds": {Q: 0.99, Of: groups["gateway"]}, "api_p99_seconds": {Q: 0.99, Of: groups["api"]},
		"sign_in_p99_seconds": {Q: 0.99, Of: groups["sign_in"]}, "disk_p99_seconds": {Q: 0.99, Of: disks.Appends},
	}
}

func readProcess(r *history.Reading) {
	s := []runtimemetrics.Sample{
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}, {Name: "/sched/goroutines:goroutines"},
	}
	runtimemetrics.Read(s)
	r.Levels["memory_bytes"], r.Levels["goroutines"] = float64(s[0].Value.Uint64()-s[1].Value.Uint64()), float64(s[2].Value.Uint64())
	var used syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &used) == nil {
		r.Counters["cpu_cores"] = time.Duration(used.Utime.Nano() + used.Stime.Nano()).Seconds()
	}
}

var spaceNames = map[peer.SpaceLevel]string{peer.SpaceEnough: "enough", peer.SpaceLow: "low", peer.SpaceCritical: "critical"}

func (src *Sources) facts(disks consensus.DiskStats) history.Facts {
	f := history.Facts{ConsoleURL: src.ConsoleURL, Disks: []history.Disk{}, Certificates: []history.Certificate{}}
	f.URL, f.APIHosts, f.Cores = src.URL, src.Config.APIHosts, runtime.GOMAXPROCS(0)
	for _, v := range disks.Volumes {
		f.Disks = append(f.Disks, history.Disk{Volume: v.Name, FreeBytes: v.Space.Free, SizeBytes: v.Space.Size, Level: spaceNames[v.Level]})
	}
	certificate := func(listener string, expiry float64, failing bool) {
		if expiry != 0 {
			f.Certificates = append(f.Certificates, history.Certificate{Listener: listener, ExpiresAt: web.FormatTime(int64(expiry) * 1000), Failing: failing})
		}
	}
	network := src.Network.Stats()
	certificate("http", src.Domains.FileExpiry(), src.Certificates.Failing())
	certificate("admin", src.AdminCertificates.Expiry(), src.AdminCertificates.Failing())
	certificate("grpc", src.GRPCCertificates.Expiry(), src.GRPCCertificates.Failing())
	certificate("peer", network.CertificateExpiry, network.CertificateFailing)
	certificate("peer authority", network.AuthorityExpiry, false)
	if c := src.Config.Backup; c.Dir != "" {
		made := src.Backups.Stats()
		f.Backup = &history.Backup{NewestAt: web.TimeOrNull(made.LastMillis), IntervalSeconds: time.Duration(c.Interval).Seconds(), Failures: made.Failures}
	}
	return f
}
