package adminapi

import (
	"fmt"
	"math"
	"strings"
	"time"

	"sluice/authapi/operator/explain"
)

// The calls about the counters of rate limits. GetLimits is ExplainLimits with subject, policy and route in the query.
var (
	GetLimits     = get[LimitsExplained]("/v1/limits/explain", Read)
	ExplainLimits = post[LimitsQuery, LimitsExplained]("/v1/limits/explain", Read)
	ResetLimits   = post[LimitsQuery, LimitsReset]("/v1/limits/reset", Operate)
	RestoreLimits = post[LimitsRestore, LimitsRestored]("/v1/limits/restore", Operate)
)

// LimitsQuery names whose limits a call is about. Exactly one of Subject and KeySHA256 is set.
type LimitsQuery struct {
	// Subject is the id or name of a key, owner, user or organization, a key's prefix, an address, the id of a refused request, or a
	// bucket's name in hexadecimal digits.
	Subject string `json:"subject,omitempty"`
	// KeySHA256 is the SHA-256 of an API key in hexadecimal digits, for those who have the key and not its id.
	KeySHA256 string `json:"key_sha256,omitempty"`
	Policy    string `json:"policy,omitempty"` // "": all
	Route     string `json:"route,omitempty"`  // only the buckets of this route
}

// LimitsExplained is the answer of [ExplainLimits].
type LimitsExplained struct {
	AnsweredBy string            `json:"answered_by"` // node id
	At         time.Time         `json:"at"`          // by that node's clock
	Subject    LimitsSubject     `json:"subject"`
	Policies   []PolicyExplained `json:"policies"`
	Balances   []SubjectBalance  `json:"balances,omitempty"`
	Slots      []SubjectSlots    `json:"slots,omitempty"`
	// Matches lists all subjects if the query names several. The first is Subject, which was refused last.
	Matches []explain.Match `json:"matches,omitempty"`
}

// SubjectBalance is a balance that a subject's requests spend. It need not exist.
type SubjectBalance struct {
	Policy    string `json:"policy"`
	ID        string `json:"id"`
	Remaining int64  `json:"remaining"` // as far as the answering node knows
}

// SubjectSlots is a limit on a subject's requests in flight.
type SubjectSlots struct {
	Policy string `json:"policy"`
	Route  string `json:"route,omitempty"`
	Limit  int64  `json:"limit"`
}

// LimitsSubject identifies the key, user, organization, address or bucket that a call is about.
type LimitsSubject struct {
	Kind           string   `json:"kind"` // "api_key", "user", "organization", "address", "check", "descriptor" or "bucket"
	ID             string   `json:"id"`
	OrganizationID string   `json:"organization_id,omitempty"`
	Note           string   `json:"note,omitempty"`
	Rejected       bool     `json:"rejected,omitempty"`       // its credential is not accepted, so no request passes
	Others         []string `json:"other_policies,omitempty"` // policies whose buckets depend on more than the subject
}

// PolicyExplained is one policy's bucket for a subject, all nodes together.
type PolicyExplained struct {
	Policy        string `json:"policy"` // "" if only the bucket's name is known
	Route         string `json:"route,omitempty"`
	Source        string `json:"source,omitempty"` // where the limit comes from, if not from the policy itself
	Shadow        bool   `json:"shadow,omitempty"` // never enforced
	Shared        bool   `json:"shared,omitempty"` // it counts others with the subject
	Bucket        string `json:"bucket"`           // its name in hexadecimal digits
	Generation    uint64 `json:"generation"`       // log index of its last reset that is remembered, 0 for none
	Limit         int64  `json:"limit"`
	WindowSeconds int64  `json:"window_seconds"`
	Calendar      string `json:"calendar,omitempty"` // a calendar window in words; WindowSeconds is the length of the present one
	Algorithm     string `json:"algorithm"`
	Burst         int64  `json:"burst,omitempty"` // of a token bucket
	Hold          int64  `json:"hold,omitempty"`  // what the gateway takes when it admits a request

	WindowBegin time.Time `json:"window_begin"`
	WindowEnd   time.Time `json:"window_end"`
	Used        Units     `json:"used"`
	UsedBefore  Units     `json:"used_before"` // in the window before
	Remaining   int64     `json:"remaining"`
	Debt        int64     `json:"debt,omitempty"` // units below zero, from charges after the answer
	// Complete is true if every member answered for the same window. Otherwise the sums lack some members' parts.
	Complete bool `json:"complete"`
	// NextPass is when a request would pass if nothing else is spent. It is null if that is never or unknown. The request costs
	// Hold, or one unit if there is no hold.
	NextPass    *time.Time        `json:"next_pass"`
	LastRefusal *RefusalExplained `json:"last_refusal"` // the newest that a node remembers
	Nodes       []NodeExplained   `json:"nodes"`        // by id
	// Quota is nil for a rate.
	Quota *explain.Quota `json:"quota,omitempty"`
	// Rate is nil for a quota, and if no node could explain the bucket.
	Rate *explain.Rate `json:"rate,omitempty"`
}

// Units is an amount in thousandths of a unit. JSON shows it in units: 1500 is 1.5.
type Units int64

// MarshalJSON writes 1.5 for 1500.
func (u Units) MarshalJSON() ([]byte, error) { return []byte(u.String()), nil }

// UnmarshalJSON reads what MarshalJSON writes.
func (u *Units) UnmarshalJSON(text []byte) error {
	var f float64
	if _, err := fmt.Sscan(string(text), &f); err != nil {
		return fmt.Errorf("units %q: %w", text, err)
	}
	*u = Units(math.Round(f * 1000))
	return nil
}

func (u Units) String() string {
	if u < 0 {
		return "-" + (-u).String()
	}
	return strings.TrimRight(strings.TrimRight(fmt.Sprintf("%d.%03d", u/1000, u%1000), "0"), ".")
}

// RefusalExplained is the last request that was not admitted.
type RefusalExplained struct {
	Node   string    `json:"node"`
	At     time.Time `json:"at"`
	Cost   int64     `json:"cost"`
	Reason string    `json:"reason"` // stable, snake case
	Detail string    `json:"detail"` // for people
	// RequestID is that of the last request which the node refused for the bucket, "" if it is not known.
	RequestID string `json:"request_id,omitempty"`
}

// NodeExplained is one node's part of a bucket. If the node did not answer, Error says why and the rest is zero.
type NodeExplained struct {
	Node     string `json:"node"`
	Name     string `json:"name"`
	Answered bool   `json:"answered"`
	Error    string `json:"error,omitempty"`
	Known    bool   `json:"known"` // it has counters of the bucket

	// The node may spend and give while used + given − received, and what is in view of charge, stay within share.
	// Of a quota, Room is what the node has left of its allowance, Used is what it has spent and not yet reported to the log, and
	// Share is their sum.
	Share      Units `json:"share"`
	Used       Units `json:"used"`
	UsedBefore Units `json:"used_before"`
	Given      Units `json:"given"`
	Received   Units `json:"received"`
	Charge     Units `json:"charge"`
	Room       Units `json:"room"`

	Overflow  bool   `json:"overflow,omitempty"`  // the counters are shared with other buckets: the room for them is used up
	Lost      bool   `json:"lost,omitempty"`      // no share in this window: what the node did before its last start is not known
	Undecided string `json:"undecided,omitempty"` // why it can decide nothing now

	Transfers   []TransferExplained `json:"transfers,omitempty"`
	Ask         *AskExplained       `json:"ask,omitempty"`
	Beliefs     []BeliefExplained   `json:"beliefs,omitempty"`
	LastRefusal *RefusalExplained   `json:"last_refusal,omitempty"`
}

// TransferExplained is what one node lent another in the window.
type TransferExplained struct {
	Peer        string `json:"peer"`
	Direction   string `json:"direction"` // "to" or "from" the peer
	Units       Units  `json:"units"`
	Incarnation uint64 `json:"incarnation"` // of the peer's process; what was lent to an earlier one is gone with it
}

// AskExplained is a request for shares that is on its way.
type AskExplained struct {
	Peer      string `json:"peer"`
	AgeMillis int64  `json:"age_ms"`
	Waiting   int    `json:"waiting"` // requests that wait for it
	Units     Units  `json:"units"`   // that these want
}

// BeliefExplained is what a node last heard from a peer. The node uses it to choose whom to ask, never to admit a request.
type BeliefExplained struct {
	Peer        string     `json:"peer"`
	WindowBegin *time.Time `json:"window_begin"` // null if it has said nothing of the bucket
	Share       Units      `json:"share"`
	Used        Units      `json:"used"`
	Room        Units      `json:"room"`             // share less what was spent and given; a sliding window's past left out
	Owing       bool       `json:"owing,omitempty"`  // an ask went unanswered: it will be repeated
	Silent      bool       `json:"silent,omitempty"` // it does not answer, and is not asked for now
	QuietMillis int64      `json:"quiet_ms,omitempty"`
}

// LimitsReset is the answer of [ResetLimits].
type LimitsReset struct {
	Subject LimitsSubject `json:"subject"`
	Reset   []BucketReset `json:"reset"`
	Notes   []string      `json:"notes,omitempty"` // what the reset could not give back, for people
}

// BucketReset is a bucket whose counters were set back to zero.
type BucketReset struct {
	Policy        string `json:"policy"`
	Route         string `json:"route,omitempty"`
	Bucket        string `json:"bucket"`
	Limit         int64  `json:"limit"`
	WindowSeconds int64  `json:"window_seconds"`
	Calendar      string `json:"calendar,omitempty"` // a calendar window in words; WindowSeconds is the length of the present one
	Algorithm     string `json:"algorithm"`
	Burst         int64  `json:"burst,omitempty"` // of a token bucket
}
