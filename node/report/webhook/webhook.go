// Package webhook sends audit events to the receivers that operators configure, signed as Standard Webhooks.
//
// Start with [Entry] and [Service.Run]. Each webhook's filter is replicated (register.go). The state machine copies a matching
// event into the webhook's queue, in the same transaction as the change. The leader sends the first event of each queue, and
// commits its removal before it sends the next (deliver.go). So events arrive in the log's order, and a new leader repeats at most
// one. If no event is pending, nothing is written.
//
// Addresses and secrets stay in the nodes' files. So a backup that is restored elsewhere sends nothing to these receivers.
package webhook

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/replica"
	"sluice/node/base/wait"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

const (
	pollInterval   = 100 * time.Millisecond // between looks at an empty queue
	clusterTimeout = 2 * time.Second
)

// Config is what New needs. All fields are required.
type Config struct {
	Self     string // this node's id
	Log      *slog.Logger
	Clock    func() time.Time
	FSM      *raftfsm.FSM
	Cluster  replica.Cluster
	Client   *peer.Client
	LeaderID func() string
	Members  func() []datadir.Member
}

// Service delivers events, and reports how far it has come. It is safe for concurrent use.
type Service struct {
	cfg        Config
	client     *http.Client
	receivers  atomic.Pointer[[]*receiver]
	configured wait.Broadcast

	deliveries, failures atomic.Uint64
}

// New returns a Service for entries that have passed [Check]. It starts nothing.
func New(cfg Config, entries []Entry) *Service {
	s := &Service{cfg: cfg, client: newClient()}
	s.receivers.Store(new([]*receiver))
	s.Configure(entries)
	return s
}

// Configure replaces the entries. Calls must not overlap.
func (s *Service) Configure(entries []Entry) {
	if slices.EqualFunc(*s.receivers.Load(), entries, func(r *receiver, e Entry) bool { return reflect.DeepEqual(r.Entry, e) }) {
		return
	}
	list := make([]*receiver, len(entries))
	for i, e := range entries {
		list[i] = &receiver{Entry: e}
	}
	s.receivers.Store(&list)
	s.configured.Signal()
}

// Run works until ctx ends. Each receiver has its own goroutine.
func (s *Service) Run(ctx context.Context) {
	defer s.client.CloseIdleConnections()
	for ctx.Err() == nil {
		s.runUntil(ctx, s.configured.Wait())
	}
}

func (s *Service) runUntil(ctx context.Context, changed <-chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() { s.keepRegistered(ctx) })
	for _, r := range *s.receivers.Load() {
		wg.Go(func() { s.deliver(ctx, r) })
	}
	tick.Receive(ctx, changed)
}

func (s *Service) propose(ctx context.Context, cmd state.Command) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	var id [16]byte
	rand.Read(id[:])
	result, err := s.cfg.Cluster.Propose(ctx, id, cmd)
	if err := cmp.Or(err, result.Err()); err != nil {
		return fmt.Errorf("write to the cluster: %w", err)
	}
	return nil
}
