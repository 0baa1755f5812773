package adminapi

import (
	"fmt"
	"strings"
	"time"
)

// The values of Shortfall.Cause.
const (
	CauseLost   = "lost"   // the share's counters are missing; RestoreLimits gives it back
	CauseBrief  = "brief"  // like CauseLost, but in a window shorter than a minute, where any crash causes it
	CauseDoubt  = "doubt"  // like CauseLost, but on_failure = "serve" lets clients spend the share once more
	CauseSilent = "silent" // the share is on a node that does not answer, and returns with that node
)

// RatePart is a part of the open windows of some rates.
type RatePart struct {
	// Limits holds keys of the configuration, or a description of the limits that keys and checks define.
	Limits        []string  `json:"limits"`
	Algorithm     string    `json:"algorithm"`
	WindowSeconds int64     `json:"window_seconds"`
	Percent       int       `json:"percent"`
	Until         time.Time `json:"until,omitzero"` // when the last of these windows has ended; zero if that is not known yet
	// RestoredWithinSeconds is restore_shares_after if the part is lost, and the cluster will restore it before these windows end.
	RestoredWithinSeconds int64 `json:"restored_within_seconds,omitempty"`
}

// LossText says that the part is lost, without a full stop.
func (p *RatePart) LossText() string {
	until := "the open windows end"
	switch {
	case p.RestoredWithinSeconds > 0:
		until = fmt.Sprintf("the cluster restores it, within about %d s (restore_shares_after)", p.RestoredWithinSeconds)
	case !p.Until.IsZero():
		until = p.Until.Format(time.RFC3339)
	}
	return fmt.Sprintf("%d %% of %s is lost until %s", p.Percent, strings.Join(p.Limits, ", "), until)
}

// Shortfall is a part of some rates that is lost or out of reach.
type Shortfall struct {
	RatePart
	Cause  string   `json:"cause"`
	Nodes  []string `json:"nodes"`  // ids of the nodes whose shares are lost or out of reach
	Detail string   `json:"detail"` // for people
	// Jumped is true if a jump of a clock has cost some of the shares. Clients find that in Detail.
	Jumped bool `json:"-"`
}

// JumpText returns the end of a sentence that names a clock as the cause of the loss, or "".
func (f *Shortfall) JumpText() string {
	if f.Jumped {
		return " before a clock jumped"
	}
	return ""
}

// LimitsRestore is the body of [RestoreLimits].
type LimitsRestore struct {
	Confirm bool `json:"confirm"` // without it, the call only says what it would do
	// RemoveDead first removes the members that have no vote and do not answer, so that their shares are restored too.
	RemoveDead bool `json:"remove_dead,omitempty"`
}

// LimitsRestored is the answer of [RestoreLimits].
type LimitsRestored struct {
	Restored bool `json:"restored"`
	// Excess lists the rates in use that have lost shares. After a restore, each can be exceeded by that part until the given time.
	Excess []RatePart `json:"excess"`
	// MaxPercent bounds the excess of all windows, including those that Excess does not list. It is 0 if no share is lost.
	// All percentages are rounded up to whole units for each lost share. Under a small limit, one of these shares can be 3 units.
	MaxPercent int `json:"max_percent"`
	// RefillsTokenBuckets is true if the restore also fills all token buckets, so that each can admit one more burst.
	RefillsTokenBuckets bool `json:"refills_token_buckets"`
	// Removed names the members that RemoveDead has removed, or would remove with Confirm.
	Removed []string `json:"removed,omitempty"`
	// Notes says what a restore cannot give back, for people.
	Notes []string `json:"notes"`
}
