// Package figures keeps a short history of a node's own figures, so that the console needs no Prometheus.
//
// Start with [Keeper.Run] and [Keeper.Cluster]. Every ten seconds the node takes a [Reading] of counters that it keeps anyway, so
// requests pay nothing. Two rings of fixed size hold the last hour and the last week. They are in memory: a node's history ends
// with its process.
//
// Steps begin at multiples of their length on the cluster's clock, so the steps of all nodes line up. The node that is asked adds
// them together. Percentiles cannot be added, so it shows those of the slowest node.
package figures

import (
	"context"
	"sync"
	"time"

	"sluice/authapi/histogram"
	"sluice/node/datadir"
	"sluice/node/peer"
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

// Facts is what the console shows of a node without a history. Its names are also on the wire between versions.
type Facts struct {
	ConsoleURL        string        `json:"console_url"` // "" if it is not known
	StartedAt         string        `json:"started_at,omitempty"`
	UnitsBeyondLimits uint64        `json:"units_beyond_limits"`
	Disks             []Disk        `json:"disks"`
	Certificates      []Certificate `json:"certificates"`
	Backup            *Backup       `json:"backup"` // nil without a schedule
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

// Keeper holds one node's history. It is safe for concurrent use.
type Keeper struct {
	clock   func() time.Time
	client  *peer.Client
	members Members

	mu         sync.Mutex
	read       func() Reading // nil before Start
	started    time.Time
	hour, week *ring
}

// New returns a Keeper without a history.
func New(clock func() time.Time, client *peer.Client, members Members) *Keeper {
	return &Keeper{clock: clock, client: client, members: members, hour: newRing(10, 360), week: newRing(300, 2016)}
}

// Start takes the first reading. Call it once, before Run.
func (k *Keeper) Start(read func() Reading) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.read, k.started = read, k.clock()
	k.sample()
}

// Run takes a reading at the end of every step, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	step := time.Duration(k.hour.step) * time.Second
	for {
		now := k.clock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(now.Truncate(step).Add(step + 10*time.Millisecond).Sub(now)):
		}
		k.mu.Lock()
		k.sample()
		k.mu.Unlock()
	}
}

// sample brings both rings up to date. The caller holds mu.
func (k *Keeper) sample() Facts {
	r, now := k.read(), k.clock()
	k.hour.record(now, &r)
	k.week.record(now, &r)
	r.Facts.StartedAt = k.started.UTC().Format(time.RFC3339)
	return r.Facts
}

func (k *Keeper) ring(week bool) *ring {
	if week {
		return k.week
	}
	return k.hour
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
}

// column is a part of one series.
type column struct {
	Kind   kind   `cbor:"1,keyasint"`
	Name   string `cbor:"2,keyasint"`
	Values []byte `cbor:"3,keyasint"` // a little-endian float32 for each step; NaN for none
}

// Register adds the call of this package to the server for peers.
func (k *Keeper) Register(s *peer.Server) {
	peer.Handle(s, pathFigures, peer.Members, peer.MaxSmallBody, k.serve)
}

func (k *Keeper) serve(_ context.Context, _ string, req request) (reply, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.ring(req.Week)
	switch {
	case k.read == nil:
		return reply{}, state.ErrUnavailable
	case req.Count < 0 || req.Count > r.size:
		return reply{}, &peer.RefusedError{Reason: "too many steps"}
	}
	facts := k.sample()
	return reply{Facts: facts, Columns: r.columns(req)}, nil
}
