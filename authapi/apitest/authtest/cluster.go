package authtest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/quota"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

// Cluster is the replicated state of one node, in memory. It implements replica.Cluster, and replica.State through its View.
// Tests add entities with the Put… methods, and handlers with Propose. Safe for concurrent use.
type Cluster struct {
	*record.View
	store *recordtest.Store

	// Stale makes Fresh false.
	Stale       atomic.Bool
	unavailable atomic.Pointer[error]
	before      sync.Map // the steps of BeforeNext, by the type of command
	// Clock, when set before the first request, is the time of the log.
	Clock *Clock
	// OnCatchUp, when set before the first request, runs inside every CatchUp: it may put what "arrives" by it.
	OnCatchUp func()
	catchUps  atomic.Int64

	mu        sync.Mutex // taken before the store's lock
	health    []HealthCheck
	proposed  map[[16]byte]bool
	index     uint64
	changes   uint64
	prunes    []state.Prune
	onPropose OnPropose
	follower  func([]quota.Change) error
}

// NewCluster returns an empty state of the newest level. Propose state.InitCluster to give it a signing key and secrets.
func NewCluster() *Cluster {
	store := recordtest.New()
	c := &Cluster{View: record.NewView(store), store: store, proposed: make(map[[16]byte]bool)}
	c.SetLevel(state.Level)
	return c
}

// Fail makes every read fail with err. With nil, reads work again.
func (c *Cluster) Fail(err error) { c.store.Fail(err) }

// SetUnavailable makes Propose and CatchUp fail with err, or work again with nil.
func (c *Cluster) SetUnavailable(err error) {
	if err == nil {
		c.unavailable.Store(nil)
		return
	}
	c.unavailable.Store(&err)
}

// PutAtCatchUp sets OnCatchUp, so that each CatchUp brings one of the keys, if one is waiting.
func (c *Cluster) PutAtCatchUp(keys <-chan state.APIKey) {
	c.OnCatchUp = func() {
		select {
		case key := <-keys:
			c.PutKey(key)
		default:
		}
	}
}

// CatchUps counts the calls of CatchUp.
func (c *Cluster) CatchUps() int64 { return c.catchUps.Load() }

// CatchUp implements replica.Cluster.
func (c *Cluster) CatchUp(ctx context.Context) error {
	c.catchUps.Add(1)
	if err := c.unavailable.Load(); err != nil {
		return *err
	}
	if c.OnCatchUp != nil {
		c.OnCatchUp()
	}
	return ctx.Err()
}

// CatchUpQuietly implements replica.Cluster.
func (c *Cluster) CatchUpQuietly(ctx context.Context) error { return c.CatchUp(ctx) }

// Sole implements replica.Cluster. Tests treat the server as one member among others.
func (c *Cluster) Sole() bool { return false }

// Fresh implements replica.Cluster.
func (c *Cluster) Fresh() bool { return !c.Stale.Load() }

// Leader implements replica.Cluster.
func (c *Cluster) Leader() bool { return true }

// Health implements replica.Cluster.
func (c *Cluster) Health() []HealthCheck {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.health)
}

// SetHealth sets what Health lists.
func (c *Cluster) SetHealth(checks ...HealthCheck) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.health = checks
}

// Propose implements replica.Cluster. It applies cmd at once. A retry under the same id returns the first result.
func (c *Cluster) Propose(ctx context.Context, requestID [16]byte, cmd state.Command) (state.Result, error) {
	if err := c.unavailable.Load(); err != nil {
		return state.Result{}, *err
	}
	if err := ctx.Err(); err != nil {
		return state.Result{}, fmt.Errorf("propose: %w", err)
	}
	step, due := c.before.LoadAndDelete(cmd.CommandType())
	if due {
		step.(func())()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	envelope := state.Envelope{RequestID: requestID, Command: cmd}
	if c.Clock != nil {
		envelope.ProposedAt = c.Clock.Now().UnixMilli()
	}
	data, err := state.Encode(envelope)
	if err != nil {
		return state.Result{}, err
	}
	var failure error
	if c.onPropose != nil && !c.proposed[requestID] {
		applied, err := c.onPropose(cmd)
		if failure = err; err != nil && !applied {
			return state.Result{}, err
		}
	}
	c.index++
	switch cmd.(type) {
	case state.AppendAudit, state.RecordKeyUse, state.AddUsage, state.AddKeyUses, state.PruneUsage, state.PruneEnded, state.SyncQuotas:
	default:
		c.changes++
	}
	c.proposed[requestID] = true
	if prune, ok := cmd.(state.Prune); ok {
		c.prunes = append(c.prunes, prune)
	}
	r, err := c.store.Apply(c.index, data)
	if err == nil {
		err = c.tellQuotas()
	}
	if err != nil {
		panic(err) // a node would exit
	}
	if failure != nil {
		return state.Result{}, failure
	}
	return r, nil
}

// FollowQuotas calls fn with nil, and from then on with the changes of quotas after each command, as a node's state machine does.
// The time of quotas advances up to horizon, in Unix milliseconds.
func (c *Cluster) FollowQuotas(horizon int64, fn func([]quota.Change) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.store.Set(record.AtLimiter, &state.LimiterState{Horizon: horizon})
	c.follower = fn
	return fn(nil)
}

func (c *Cluster) tellQuotas() error {
	var list []quota.Change
	for key, value := range c.store.LastChanges() {
		if record.KindOf(key) == record.Quota {
			list = append(list, quota.Change{Key: []byte(key[1:]), Value: value})
		}
	}
	if c.follower == nil || list == nil {
		return nil
	}
	return c.follower(list)
}

// Prunes returns the state.Prune commands so far.
func (c *Cluster) Prunes() []state.Prune {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.prunes)
}

// Size returns the bytes of all records, except those of some kinds.
func (c *Cluster) Size(except ...record.Kind) int { return c.store.Size(except...) }

// Index returns the number of log entries, retries included.
func (c *Cluster) Index() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index
}

// Changes counts the entries but for those that a server writes in the background: audit events of refusals, and uses of keys.
func (c *Cluster) Changes() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.changes
}

// OnPropose runs before each command, under the Cluster's lock, unless the request id was applied before.
// If it returns an error, Propose returns that error, and applies the command only if applied is true.
type OnPropose func(cmd state.Command) (applied bool, err error)

// SetOnPropose sets the hook, nil for none.
func (c *Cluster) SetOnPropose(hook OnPropose) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.onPropose = hook
}

// BeforeNext runs step once, just before the next command of a type. The step may change the state, as another node would.
func (c *Cluster) BeforeNext(commandType uint16, step func()) { c.before.Store(commandType, step) }
