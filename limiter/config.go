package limiter

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/rule"
)

// The defaults for the fields of Config.
const (
	DefaultMaxClockSkew   = time.Second
	DefaultGossipInterval = rule.DefaultGossipInterval
	DefaultGossipBytes    = rule.DefaultGossipBytes
	DefaultMaxBuckets     = 200_000
)

// Config holds the settings for Open.
type Config struct {
	// NodeID is this node's ID, as it appears in the rosters.
	NodeID string
	// Incarnation numbers the starts of this node: 1 for the first, and a greater number for each restart. If it is 0, the
	// limiter counts the starts itself, which requires Dir.
	Incarnation uint64
	// BucketKey is the key of the hash that computes bucket IDs. It must be the same on every node, and must never change.
	BucketKey [16]byte
	// Dir is the directory for the limiter's files, such as the records of spending. The directory must exist. If it holds none
	// of the limiter's files, the limiter assumes that the node has never run before, unless Incarnation is above 1.
	//
	// If Dir is "", nothing is stored. After a restart (an Incarnation above 1), such a node does not know what it has spent. So
	// it has no share in the windows that are already open.
	Dir string
	// BootID identifies the current boot of the machine. A reboot can lose unsynced writes, so the limiter trusts records from an
	// earlier boot only if Close has synced them. If BootID is "", the limiter reads it from the operating system.
	BootID string
	// Clock returns the wall-clock time. The default is time.Now.
	Clock func() time.Time
	// Transport sends packets to other nodes. It may be nil for a single node.
	Transport Transport
	// CallDebit calls [Limiter.ApplyDebit] on another node, at most once, and waits briefly for the result. If it is nil, a node in
	// doubt spends only its own part of the missing shares.
	CallDebit func(node string, d Debit) (Receipt, error)
	// CallReturn is the same for [Limiter.ApplyReturn]. If it is nil, a node gives back only what it has spent itself.
	CallReturn func(node string, r Return) (Returned, error)
	// Isolation says what the node does while it is cut off from the cluster's log. The default is Strict.
	Isolation Isolation
	// ServeInDoubt lets the node spend shares of a rate once more if they are lost or out of reach. Set it with Available.
	ServeInDoubt bool
	// MaxClockSkew is the most that the nodes' clocks are assumed to differ. 0 means DefaultMaxClockSkew.
	MaxClockSkew time.Duration
	// MaxBuckets is the maximum number of buckets. One tenant can use half of them, and one policy without tenants a quarter.
	// A bucket takes about 50 bytes of memory (a token bucket about 100) and 52 bytes in the records files, which take disk space
	// as they fill. 0 means DefaultMaxBuckets.
	MaxBuckets int
	// GossipInterval is how often the node sends changed counters to its peers. It also sends some at once, in extra rounds. 0 means
	// DefaultGossipInterval.
	GossipInterval time.Duration
	// GossipBytes limits the traffic for sending counters, in bytes per second to all peers together. The transport's overhead is
	// not counted. 0 means DefaultGossipBytes.
	GossipBytes int
	// ReadQuotas returns the value of a key of package quota in the replicated state, or nil. If ReadQuotas is set, the cluster's log
	// keeps the quotas. The caller must then call [QuotaLog.Applied] and run [QuotaLog.Sync] and [QuotaLog.ReportLedger].
	ReadQuotas func(key []byte) ([]byte, error)
	// OtherQuotas is as in allowance.Config.
	OtherQuotas func(QuotaID) (int64, error)
	// Leaderless reports whether the node knows that the cluster has no leader. Requests then do not wait for the log.
	// It must not block, and may be nil.
	Leaderless func() bool
	// DrawWait, Allowance, MaxAllowances and MaxQuotas are as in allowance.Config. 0 means the default of package allowance.
	DrawWait                 time.Duration
	Allowance                float64
	MaxAllowances, MaxQuotas int
	// SlotLease is how long the node uses its slots after it has last reached the log. 0 means allowance.DefaultLease.
	SlotLease time.Duration
	// Logger receives messages about changes of the limiter's state. If it is nil, nothing is logged.
	Logger *slog.Logger
}

// fill validates c, and replaces zero values with their defaults.
func (c *Config) fill() error {
	switch {
	case c.NodeID == "":
		return fmt.Errorf("%w: no node id", ErrConfig)
	case c.Dir == "" && c.Incarnation == 0:
		return fmt.Errorf("%w: neither a directory nor an incarnation", ErrConfig)
	case c.MaxClockSkew < 0 || c.MaxBuckets < 0 || c.GossipInterval < 0 || c.GossipBytes < 0,
		c.DrawWait < 0 || c.Allowance < 0 || c.MaxAllowances < 0 || c.MaxQuotas < 0 || c.SlotLease < 0:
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
	c.DrawWait, c.Allowance = cmp.Or(c.DrawWait, allowance.DefaultDrawWait), cmp.Or(c.Allowance, allowance.DefaultAllowance)
	c.MaxAllowances, c.MaxQuotas = cmp.Or(c.MaxAllowances, allowance.DefaultMaxAllowances), cmp.Or(c.MaxQuotas, allowance.DefaultMaxQuotas)
	c.SlotLease = cmp.Or(c.SlotLease, allowance.DefaultLease)
	if c.BootID == "" && c.Dir != "" {
		c.BootID = bootID()
	}
	return nil
}

// nowhere is a Transport that drops every packet.
type nowhere struct{}

func (nowhere) Send(string, []byte) {}
