// Package metrics writes a node's metrics in the text format of Prometheus, version 0.0.4.
//
// Start with [Sources.Write] and table.go. The other packages keep their own counters and know nothing about this one. It is
// separate from package admin, which serves the text, because it reads from nearly every package, admin included.
//
// Values are read during a scrape. Related counters are read together, so that the numbers of one response are consistent.
// Prometheus' client library would keep a second copy of each, so it is used only for the metrics of the process (process.go).
// Two nodes in one process share only those.
//
// Names include their unit and never change. Labels have few values, such as policies, outcomes, checks and nodes. A label never
// identifies a client. docs/reference/metrics.md lists every metric, and a test compares that page with the tables here.
package metrics

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"sluice/authapi"
	"sluice/authapi/check/grpcapi"
	"sluice/authapi/edge"
	"sluice/authapi/password"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/meter"
	"sluice/limiter"
	"sluice/limiter/allowance"
	"sluice/limiter/quota"
	"sluice/node/acme"
	"sluice/node/admin"
	"sluice/node/admin/rotation"
	"sluice/node/backup"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/contents"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/config"
	"sluice/node/limits"
	"sluice/node/limits/rates"
	"sluice/node/membership"
	"sluice/node/report/accesslog"
	"sluice/node/report/tracing"
	"sluice/node/report/webhook"
	"sluice/node/secret"
	"sluice/node/settings"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Sources are the parts of a node that metrics are read from. They must not change after the first scrape.
type Sources struct {
	Self              string // this node's id
	Version           string // of the program
	Config            config.Config
	Log               *slog.Logger
	Clock             func() time.Time // the cluster's time
	Clocks            *clustertime.Peers
	Sealer            *secret.Sealer
	FSM               *raftfsm.FSM
	Disks             *consensus.Disks
	Network           *peer.Network
	Gossip            *gossip.Gossip
	Keyring           *gossip.Keyring
	Replica           *consensus.Replica
	Membership        *membership.Membership
	Contents          *contents.Service
	Rotation          *rotation.Rotation
	Limits            *limits.Limits
	Settings          *settings.Live
	Rates             *rates.Service
	Backups           *backup.Service
	Webhooks          *webhook.Service
	API               *authapi.Server
	Meter             *meter.Meter
	Health            func() []replica.HealthCheck
	AccessLog         *accesslog.Writer
	Doubt             func() limiter.Doubt
	Outages           func() problem.List
	Draining          func() bool      // reports whether the node is going down
	GRPC              *grpcapi.Server  // nil if that listener is off
	Tracing           *tracing.Tracing // nil if nothing is traced
	Domains           *acme.Service
	Certificates      *secret.Certificates // nil without tls_cert
	GRPCCertificates  *secret.Certificates // nil without TLS
	AdminCertificates *secret.Certificates // nil without TLS
	LastReload        func() (taken time.Time, problem error)
	FilesLimit        uint64 // file descriptors that the process may have; 0 if unknown
	FilesNeeded       uint64
	URL               string // of this node's public listener
	ConsoleURL        string // of this node, for operators; "" if it is not known
	Admin             *admin.Server
}

// scrape is what one answer is made from.
type scrape struct {
	*Sources
	now    time.Time
	checks []replica.HealthCheck
	raft   *consensus.Raft // nil before the cluster is formed
	shares state.LimiterState
	limit  *limiter.Limiter // nil before it is open; then stats and peers are zero
	stats  limiter.Stats
	peers  []limiter.PeerStats
	quotas allowance.Stats // zero until the log keeps the quotas
	book   quota.Book      // likewise

	account   *rates.Account
	cache     edge.CacheCount
	passwords password.Count
	storage   raftfsm.Storage
	network   peer.Stats
	gossip    gossip.Stats
	proposals consensus.ProposalStats
	durations consensus.RaftDurations
	disks     consensus.DiskStats
	backups   backup.Stats
	webhooks  webhook.Stats
	traces    tracing.Stats // zero if nothing is traced
}

func (src *Sources) scrape() *scrape {
	s := &scrape{
		Sources: src, now: src.Clock(), checks: src.Health(), raft: src.Replica.Running(), shares: src.FSM.Limiter(), limit: src.Limits.Limiter(),
		cache: src.API.Edge.CredentialCache(), passwords: src.API.Passwords.Count(), storage: src.FSM.Storage(),
		network: src.Network.Stats(), gossip: src.Gossip.Stats(), proposals: src.Replica.Stats(), durations: src.Replica.Durations(),
		disks: src.Disks.Stats(), backups: src.Backups.Stats(), account: src.Rates.Account(), webhooks: src.Webhooks.Stats(),
	}
	if src.Tracing != nil {
		s.traces = src.Tracing.Stats()
	}
	if s.limit != nil {
		s.stats, s.peers = s.limit.Stats(), s.limit.Peers()
	}
	if q := src.Settings.Quotas(); q != nil {
		s.quotas, s.book = q.Stats(), *q.Book()
	} else {
		s.quotas = new(allowance.Node).Stats() // it lists every reason, so no sample appears later
	}
	return s
}

// Kinds of metrics.
const (
	kindCounter   = "counter"
	kindGauge     = "gauge"
	kindHistogram = "histogram"
)

// metric is one name with all its labels.
type metric struct {
	name, kind, help string
	read             func(s *scrape, out *samples)
}

// samples takes what a metric reads.
type samples struct {
	w    bytes.Buffer
	name string
}

// add writes one sample. labels are written as they are, and suffix follows the name.
func (o *samples) add(suffix, labels string, value float64) {
	o.w.WriteString(o.name)
	o.w.WriteString(suffix)
	if labels != "" {
		o.w.WriteByte('{')
		o.w.WriteString(labels)
		o.w.WriteByte('}')
	}
	o.w.WriteByte(' ')
	o.w.Write(strconv.AppendFloat(o.w.AvailableBuffer(), value, 'g', -1, 64))
	o.w.WriteByte('\n')
}

func (o *samples) outcomes(policy string, admitted, refused, undecided uint64) {
	o.add("", fmt.Sprintf("policy=%q,outcome=\"admitted\"", policy), float64(admitted))
	o.add("", fmt.Sprintf("policy=%q,outcome=\"refused\"", policy), float64(refused))
	o.add("", fmt.Sprintf("policy=%q,outcome=\"undecided\"", policy), float64(undecided))
}

// Write writes all metrics to w.
func (src *Sources) Write(w io.Writer) {
	s := src.scrape()
	var out samples
	for _, m := range slices.Concat(metrics, quotaMetrics, membershipMetrics, storageMetrics, requestMetrics, issuerMetrics, usageMetrics, webhookMetrics, mailMetrics, certificateMetrics, traceMetrics, accessLogMetrics, backupMetrics, transportMetrics, adminMetrics, reloadMetrics, secretsMetrics, diskMetrics, queueMetrics) {
		fmt.Fprintf(&out.w, "# HELP %s %s\n# TYPE %s %s\n", m.name, m.help, m.name, m.kind)
		out.name = m.name
		m.read(s, &out)
	}
	if _, err := out.w.WriteTo(w); err != nil {
		return // the scraper has gone
	}
	if err := writeProcessMetrics(w); err != nil {
		src.Log.Debug("metrics are incomplete", "component", "admin", "error", err)
	}
}

// one reads a metric without labels.
func one(read func(*scrape) float64) func(*scrape, *samples) {
	return func(s *scrape, out *samples) { out.add("", "", read(s)) }
}

// ofRaft reads a metric that is 0 before the cluster is formed.
func ofRaft(read func(*consensus.Raft) float64) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		if s.raft == nil {
			out.add("", "", 0)
			return
		}
		out.add("", "", read(s.raft))
	}
}

// ofLimiter reads a metric that has no sample before the limiter is open.
func ofLimiter[T int | int64 | uint64](read func(*limiter.Stats) T) func(*scrape, *samples) {
	return func(s *scrape, out *samples) {
		if s.limit != nil {
			out.add("", "", float64(read(&s.stats)))
		}
	}
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (s *scrape) ready() bool {
	return !slices.ContainsFunc(s.checks, func(c replica.HealthCheck) bool { return c.Err != nil }) && !s.Draining()
}

// roster is the newest one, the zero value for none.
func (s *scrape) roster() state.Roster {
	if n := len(s.shares.Rosters); n > 0 {
		return s.shares.Rosters[n-1]
	}
	return state.Roster{}
}

func (s *scrape) inRoster() bool {
	return slices.Contains(s.roster().Nodes, s.Self)
}
