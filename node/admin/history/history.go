// Package history keeps a short history of a node's own metrics, so that the console needs no Prometheus.
//
// Start with [Recorder.Run] and [Recorder.Cluster]. Every ten seconds the node takes a [Reading] of counters that it keeps anyway, so
// requests pay nothing. Two rings of fixed size hold the last hour and the last week. They are in memory: a node's history ends
// with its process.
//
// Steps begin at multiples of their length on the cluster's clock, so the steps of all nodes line up. The node that is asked adds
// them together. Percentiles cannot be added, so it shows those of the slowest node.
package history

import (
	"context"
	"sync"
	"time"

	"sluice/authapi/base/histogram"
	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// Reading is a node's counters at one moment, by the names of their series.
type Reading struct {
	Counters  map[string]float64 // kept as the increase per second
	Refused   map[string]float64 // counters by policy
	Levels    map[string]float64 // kept as they are at the end of a step
	Quantiles map[string]Quantile
	Facts     Facts
}

// Quantile is kept as the duration in seconds that the fraction Q of a step's observations did not exceed.
type Quantile struct {
	Q  float64
	Of histogram.Reading
}

// Facts is what a node reports besides its history. Its names are also on the wire between versions.
type Facts struct {
	ConsoleURL        string        `json:"console_url"` // "" if it is not known
	StartedAt         string        `json:"started_at,omitempty"`
	UnitsBeyondLimits uint64        `json:"units_beyond_limits"`
	Disks             []Disk        `json:"disks"`
	Certificates      []Certificate `json:"certificates"`
	Backup            *Backup       `json:"backup"` // nil without a schedule

	// The rest is for `sluice bench`.
	URL        string   `json:"url,omitempty"` // of the node's own public listener
	APIHosts   []string `json:"api_hosts,omitempty"`
	CPUSeconds float64  `json:"cpu_seconds,omitempty"` // since the start, including password hashes
	Cores      int      `json:"cores,omitempty"`       // that the node may use
}

// Disk is one volume of the data directory.
type Disk struct {
	Volume    string `json:"volume"`
	FreeBytes int64  `json:"free_bytes"`
	SizeBytes int64  `json:"size_bytes"`
	Level     string `json:"level"` // "enough", "low" or "critical"
}

// Certificate is one that the operator has supplied.
type Certificate struct {
	Listener  string `json:"listener"`
	ExpiresAt string `json:"expires_at"`
	Failing   bool   `json:"failing"` // its files cannot be loaded
}

// Backup describes a node's scheduled backups.
type Backup struct {
	NewestAt        *string `json:"newest_at"`
	IntervalSeconds float64 `json:"interval_seconds"`
	Failures        uint64  `json:"failures"`
}

// Members tells who belongs to the cluster.
type Members interface {
	// Members returns all members.
	Members() []datadir.Member
	// NodeNames returns their names by id.
	NodeNames() map[string]string
}

// Recorder holds one node's history. It is safe for concurrent use.
type Recorder struct {
	clock   func() time.Time
	client  *peer.Client
	members Members

	mu         sync.Mutex
	read       func() Reading // nil before Start
	started    time.Time
	hour, week *ring
}

// New returns a Recorder without a history.
func New(clock func() time.Time, client *peer.Client, members Members) *Recorder {
	return &Recorder{clock: clock, client: client, members: members, hour: newRing(10, 360), week: newRing(300, 2016)}
}

// Start takes the first reading. Call it once, before Run.
func (rec *Recorder) Start(read func() Reading) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.read, rec.started = read, rec.clock()
	rec.sample()
}

// Run takes a reading at the end of every step, until ctx ends.
func (rec *Recorder) Run(ctx context.Context) {
	step := time.Duration(rec.hour.step) * time.Second
	for {
		now := rec.clock()
		if !tick.Pause(ctx, now.Truncate(step).Add(step+10*time.Millisecond).Sub(now)) {
			return
		}
		rec.mu.Lock()
		rec.sample()
		rec.mu.Unlock()
	}
}

// sample brings both rings up to date. The caller holds mu.
func (rec *Recorder) sample() Facts {
	r, now := rec.read(), rec.clock()
	rec.hour.record(now, &r)
	rec.week.record(now, &r)
	r.Facts.StartedAt = rec.started.UTC().Format(time.RFC3339)
	return r.Facts
}

// isCounter reports whether a series is kept as an increase per second.
func (rec *Recorder) isCounter(name string) bool {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if rec.hour.base == nil {
		return false
	}
	_, ok := rec.hour.base.Counters[name]
	return ok
}

func (rec *Recorder) ring(week bool) *ring {
	if week {
		return rec.week
	}
	return rec.hour
}

const (
	pathFigures = "/v1/figures"
	maxReply    = 1 << 20
)

// request asks for Count steps from the step First on. Keys are on the wire between versions: never reuse a number.
type request struct {
	Week   bool     `cbor:"1,keyasint,omitempty"`
	First  int64    `cbor:"2,keyasint"`
	Count  int64    `cbor:"3,keyasint"`
	Series []string `cbor:"4,keyasint,omitempty"` // empty for all; the refusals by policy are always sent
}

type reply struct {
	Facts   Facts    `cbor:"1,keyasint"`
	Columns []column `cbor:"2,keyasint"`
	// Seconds says how much of each step was measured, in the form of column.Values.
	Seconds []byte `cbor:"3,keyasint,omitempty"`
}

// column is a part of one series.
type column struct {
	Kind   kind   `cbor:"1,keyasint"`
	Name   string `cbor:"2,keyasint"`
	Values []byte `cbor:"3,keyasint"` // a little-endian float32 for each step; NaN for none
}

// Register adds the call of this package to the server for peers.
func (rec *Recorder) Register(s *peer.Server) {
	peer.Handle(s, pathFigures, peer.Members, peer.MaxSmallBody, rec.serve)
}

func (rec *Recorder) serve(_ context.Context, _ string, req request) (reply, error) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	r := rec.ring(req.Week)
	switch {
	case rec.read == nil:
		return reply{}, state.ErrUnavailable
	case req.Count < 0 || req.Count > r.size:
		return reply{}, &peer.RefusedError{Reason: "too many steps"}
	}
	facts := rec.sample()
	return reply{Facts: facts, Columns: r.columns(req), Seconds: r.pack(r.seconds, req)}, nil
}
