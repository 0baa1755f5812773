// Package limiter enforces rate limits over a whole cluster, and decides on the node that took the request.
//
// Start with [Open] and [Limiter.Take]. Every node holds a share of each limit and spends only that share. Messages move shares
// between nodes, and the shares never add up to more than the limit. So a lost, repeated or late message never admits a request
// too many; at worst a share stays idle until its window ends. DESIGN.md is the guide to the code.
//
// The package knows nothing of consensus or HTTP. The caller supplies the replicated state and carries the packets.
//
// # Contents
//
//   - Opening and closing: [Config], [DefaultMaxClockSkew], [Isolation], [Open], [Limiter], [Limiter.Close].
//   - Limits: [Rule], [Algorithm], [BucketID], [Limiter.Bucket].
//   - Decisions: [Charge], [Verdict], [Outcome], [Limiter.Take], [Limiter.TryTake], [Limiter.Peek], [Limiter.Refund],
//     [Limiter.Spend], [Limiter.Debts].
//   - The replicated state: [State], [Roster], [Reset], [Leave], [Limiter.SetState].
//   - Packets: [Transport], [MaxPacket], [PacketNumber], [Limiter.Receive].
//   - Leaving: [Limiter.Leave], [Limiter.Leaving], [Bequest], [Limiter.WriteBequest], [Limiter.StoreBequest].
//   - Token buckets under a new roster: [Limiter.TakeCensus], [Limiter.Census], [Limiter.StoreCensus], [MaxCensus].
//   - Pledges: [Pledge], [Limiter.ResumePledges], [Limiter.NextPledges], [Limiter.Pledged], [Limiter.MayInherit], [Limiter.StorePledges].
//   - Explanations: [Limiter.Explain], [Explanation], [CellView], [AskView], [PeerView], [Refusal], [Reason], [Milli], [Sum],
//     [Total].
//   - Metrics: [Limiter.Stats], [Stats], [AuditStats], [WaitBounds], [Limiter.Peers], [PeerStats].
//   - Errors: [ErrConfig], [ErrDamaged], [ErrInUse], [ErrNotLeaving], [ErrLeaving], [ErrBequest].
package limiter

import (
	"fmt"
	"log/slog"
	"time"

	"sluice/limiter/internal/rule"
)

// Defaults of Config.
const (
	DefaultMaxClockSkew   = time.Second
	DefaultGossipInterval = rule.DefaultGossipInterval
	DefaultGossipBytes    = rule.DefaultGossipBytes
	DefaultMaxBuckets     = 200_000
)

// Config is what Open needs.
type Config struct {
	// NodeID is this node's id as rosters name it.
	NodeID string
	// Incarnation must be greater at each start. With 0, the limiter counts it in Dir, which is then required.
	Incarnation uint64
	// BucketKey is the same on every node, made once for a cluster and never changed.
	BucketKey [16]byte
	// Dir holds the mark and the records of spending. It must exist; without these files, this is a first start. With "",
	// nothing is stored: Incarnation 1 is then a first start, and a later incarnation has no share in open windows.
	Dir string
	// BootID changes with each boot of the machine. Records of another boot count only after Close. With "", it is read
	// from the system.
	BootID string
	// Clock returns the time. The default is time.Now.
	Clock func() time.Time
	// Transport sends packets to other nodes. It may be nil for a single node.
	Transport Transport
	// Pledges lets calendar weeks, months and years outlive this machine. The caller must then serve NextPledges. It must be
	// the same on all nodes, at every start.
	Pledges bool
	// Isolation is Strict by default.
	Isolation Isolation
	// MaxClockSkew bounds how far the nodes' clocks are believed to differ. 0 means DefaultMaxClockSkew.
	MaxClockSkew time.Duration
	// MaxBuckets bounds the number of buckets. One policy can use a quarter of it. A bucket takes about 50 bytes of memory (a
	// token bucket about 100) and 72 bytes in the records file. 0 means DefaultMaxBuckets.
	MaxBuckets int
	// GossipInterval is how often counters are sent. 0 means DefaultGossipInterval.
	GossipInterval time.Duration
	// GossipBytes bounds the traffic for counters, in bytes per second to all nodes together, without the transport's overhead.
	// 0 means DefaultGossipBytes.
	GossipBytes int
	// Logger receives state changes. With nil, nothing is logged.
	Logger *slog.Logger
}

func (c *Config) fill() error {
	switch {
	case c.NodeID == "":
		return fmt.Errorf("%w: no node id", ErrConfig)
	case c.Dir == "" && c.Incarnation == 0:
		return fmt.Errorf("%w: neither a directory nor an incarnation", ErrConfig)
	case c.MaxClockSkew < 0 || c.MaxBuckets < 0 || c.GossipInterval < 0 || c.GossipBytes < 0:
		return fmt.Errorf("%w: negative setting", ErrConfig)
	case c.Isolation > Available:
		return fmt.Errorf("%w: isolation %d", ErrConfig, c.Isolation)
	}
	if c.Transport == nil {
		c.Transport = nowhere{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.MaxClockSkew == 0 {
		c.MaxClockSkew = DefaultMaxClockSkew
	}
	if c.MaxBuckets == 0 {
		c.MaxBuckets = DefaultMaxBuckets
	}
	if c.GossipInterval == 0 {
		c.GossipInterval = DefaultGossipInterval
	}
	if c.GossipBytes == 0 {
		c.GossipBytes = DefaultGossipBytes
	}
	if c.BootID == "" && c.Dir != "" {
		c.BootID = bootID()
	}
	return nil
}

type nowhere struct{}

func (nowhere) Send(string, []byte) {}
