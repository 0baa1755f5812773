package limiter

// Algorithm says how a limit is spread over time. The numbers are part of a bucket's identity and of the wire format:
// never change or reuse one.
type Algorithm uint8

const (
	// FixedWindow admits at most Limit units in each window [n·W, (n+1)·W) of Unix time.
	FixedWindow Algorithm = 1
	// SlidingWindow admits at most Limit units in any 16 consecutive sixteenths of the window. It never refuses a client that
	// sends at most Limit units in any time of one window.
	SlidingWindow Algorithm = 2
	// TokenBucket holds Burst units when full and gains Limit units in Window seconds, evenly: at most
	// Burst + Limit · t / Window units pass in any time t.
	TokenBucket Algorithm = 3
)

// Rule is a limit: at most Limit units in any window of Window seconds, in the sense of Algorithm.
type Rule struct {
	Limit     int64 // units, 0 (nothing passes) to 1e12
	Window    int64 // seconds, 1 to 2,678,400 (31 days); with FixedWindow also a calendar.Window
	Algorithm Algorithm
	Burst     int64 // units that a full TokenBucket holds, 1 to 1e12; 0 for other algorithms
}

// BucketID names a bucket: a keyed 128-bit hash of (policy, window, algorithm, subject), the same on every node. It
// does not depend on limit and burst, so that these may change while the bucket is in use.
type BucketID [16]byte

// Charge is what one policy takes for one request.
type Charge struct {
	Bucket BucketID
	Rule   Rule
	Cost   int64 // units, at least 1

	ticket ticket
}

// ticketOf returns what the decision noted in c.
func ticketOf(c *Charge) *ticket { return &c.ticket }

// ticket is what a decision notes in a Charge.
type ticket struct {
	// id is the bucket's name as the decision found it: a reset gives it another one.
	id BucketID
	// charged is 1 + the part that Take charged, or which token bucket it was (tokens.birth); 0 for none. It tells Refund
	// where the units belong, however late it comes, and makes a second Refund of the same Charge harmless.
	charged int64
	// roomUntil is the value of tokens.filled up to which a token bucket has room for what a refund gives back.
	roomUntil int64
	// spare is how many grains the rule left this node after the charge, in a bucket of windows.
	spare int64
}

// Outcome is the result of a decision.
type Outcome uint8

const (
	// Admitted means that every bucket was charged.
	Admitted Outcome = 1
	// Refused means that at least one limit is exhausted. Nothing was charged.
	Refused Outcome = 2
	// Undecided means that this node cannot decide now without risking the limit. Nothing was charged; answer with 503.
	// [ReasonMark] and the reasons after it list the causes.
	Undecided Outcome = 3
)

// Verdict is one policy's part of a decision, and what the response's headers say.
type Verdict struct {
	Outcome   Outcome // of this policy alone
	Limit     int64
	Remaining int64 // units left in the cluster as far as this node knows, at least 0; of a TokenBucket up to Burst
	// ResetAt is in Unix seconds. For a refusal, it is when a request of this cost may pass. Otherwise it is when the whole limit is
	// free again, if nothing more is spent.
	ResetAt    int64
	RetryAfter int64 // whole seconds, at least 1, until a request of this cost may pass; 0 if it may pass now
	Waited     bool  // the decision waited for a message
	Debt       int64 // units by which the bucket is below zero; see Limiter.Spend
	// ResetAtMillis is ResetAt before it was rounded up, in Unix milliseconds.
	ResetAtMillis int64
}

// resetAt sets both forms of the reset to a time in Unix milliseconds.
func (v *Verdict) resetAt(ms int64) { v.ResetAt, v.ResetAtMillis = ceilDiv(ms, 1000), ms }

// Isolation says what a node does in windows that begin beyond its horizon.
type Isolation uint8

const (
	// Strict answers Undecided in such windows: a node that is cut off from the cluster's log opens no new window. The limit
	// always holds.
	Strict Isolation = 0
	// Available continues with the base share of the newest roster known. The excess is at most the base shares of the nodes
	// that are cut off.
	Available Isolation = 1
)

// Roster is one version of the list of nodes that hold shares. It governs the windows that begin at or after
// FromMillis, up to the next roster's.
type Roster struct {
	Index      uint64 // of its log entry; a later roster's is greater
	FromMillis int64  // Unix milliseconds: the greatest horizon before it in the log; 0 for the first of a cluster
	Nodes      []string
}

// Reset is the present generation of a bucket.
type Reset struct {
	Bucket     BucketID // as Limiter.Bucket names it
	Generation uint64   // the index of the log entry that reset it
	// UntilMillis, if not 0, is when that generation ends: windows that begin then or later (Unix milliseconds) count
	// under the first name again. It must be the greatest horizon before its entry in the log.
	UntilMillis int64
	// EarlierMillis is the greatest UntilMillis of the previous generations, 0 for none.
	EarlierMillis int64
}

// Leave records that a node has left permanently, and which node holds its shares now.
type Leave struct {
	Index      uint64 // of its log entry; a later leave's is greater
	Leaver     string
	Heir       string   // if the heir has left too, its own heir holds these shares
	MarkMillis int64    // the leaver acted in no window that begins later
	List       [32]byte // names the list that the heir stored (Bequest.List)
}

// State is the part of the replicated state that the ledger uses. Horizon, rosters and leaves must be read at one log index,
// resets at that one or a later one.
type State struct {
	// Downgradable has no effect.
	//
	// Deprecated: Every version that a node can go back to reads the same records.
	Downgradable bool
	// HorizonMillis is the newest horizon applied here, in Unix milliseconds: a node has a base share only in windows
	// that begin before it.
	HorizonMillis int64
	// Rosters lists, oldest first, every roster that governs a window that may be open, or the window before such a one.
	Rosters []Roster
	// Resets lists the resets in force, one per bucket, always in the same order.
	Resets []Reset
	// Leaves lists, oldest first, every leave whose leaver is in one of the rosters or is the heir of such a leaver.
	Leaves []Leave
}

// Transport carries packets to other nodes: best effort, so loss, repetition and reordering are expected.
type Transport interface {
	// Send hands packet (at most MaxPacket bytes) to node. It must not block and must not keep packet. It is called from
	// any goroutine, never with a lock held.
	Send(node string, packet []byte)
}

// MaxPacket is the greatest length of a packet that the limiter sends.
const MaxPacket = 1200
