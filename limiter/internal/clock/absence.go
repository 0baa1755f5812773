package clock

import "sluice/limiter/internal/rule"

// Absence says what a node knows of the time in which a stand-in held its shares. It adds to the [History] for short windows (see
// rule.Span.Short). Longer windows need only the fields with Long in their names, because the time of a stand-in whose counters come
// back becomes an [Epoch]. Times are Unix milliseconds. An Absence is immutable, and is stored as JSON.
type Absence struct {
	// Incarnation is the number of the process that gave the shares away.
	Incarnation uint64 `json:"incarnation"`
	// Pending is true as long as a stand-in may lend the shares.
	Pending bool `json:"pending"`
	// To bounds the start of every window in which the shares were used before they came back.
	To int64 `json:"to"`
	// Ended is the latest Epoch.Ended of the processes that held the shares. They may have dropped the counters that were old by then.
	Ended int64 `json:"ended"`
	// Lost holds a time for windows under a minute, and one for those of a minute. The counters of the subwindows that began by
	// then did not come back.
	Lost [2]int64 `json:"lost"`
	// TokensTo is the time until which a stand-in may have lent tokens that this node does not know of.
	TokensTo int64 `json:"tokens_to"`
	// Boot is the Epoch.Boot under which the counters that came back were recorded.
	Boot uint64 `json:"boot"`
	// Long is true if the stand-in has got the longer windows too, and their counters have not come back.
	Long bool `json:"long,omitempty"`
	// LongLost is like Lost, for longer windows. LongLostBefore is its value without the latest stand-in.
	LongLost       int64 `json:"long_lost,omitempty"`
	LongLostBefore int64 `json:"long_lost_before,omitempty"`
	// Complete is true if this process has received the counters. They then make up for those of all earlier processes.
	Complete bool `json:"-"`
}

// Touches reports whether the shares of a short window may have been used in subwindow n before they came back. a may be nil.
func (a *Absence) Touches(g rule.Grid, n int64) bool {
	return a != nil && g.Span.Short() && g.Begin(n) <= a.To
}

// Covers reports whether a stand-in may have lent more in subwindow n than the node's records show. a may be nil.
func (a *Absence) Covers(g rule.Grid, n int64) bool {
	return a.Touches(g, n) || a != nil && !g.Span.Short() && g.Begin(n) <= a.LongLost
}

// Lends reports whether a stand-in may be lending from buckets of this kind. a may be nil.
func (a *Absence) Lends(span rule.Span, alg rule.Algorithm) bool {
	return a != nil && a.Pending && rule.StandIn{Long: a.Long}.Moves(span, alg)
}

// Replaces reports whether a makes up for the counters that earlier processes had on the grid g. a may be nil.
func (a *Absence) Replaces(g rule.Grid) bool { return a != nil && a.Complete && g.Span.Short() }

// Gone reports whether a touches subwindow n, and its counters may have been dropped because of their age. a may be nil.
func (a *Absence) Gone(h *History, g rule.Grid, n, slackMillis int64) bool {
	if !a.Touches(g, n) {
		return false
	}
	ended := a.Ended
	for i := range h.Epochs {
		ended = max(ended, h.Epochs[i].Ended)
	}
	return ended >= g.End(n)+g.Length()+slackMillis
}

// LastLost returns the latest subwindow from first to last whose counters did not come back or are gone, or first-1 if there is
// none. The parameters waived and generation are as for rule.Loss.Waives. a may be nil.
func (a *Absence) LastLost(
	h *History, g rule.Grid, first, last, slackMillis int64, waived *rule.Loss, generation uint64,
) int64 {
	found := first - 1
	if !a.Covers(g, first) {
		return found
	}
	for found < last && a.Gone(h, g, found+1, slackMillis) {
		found++
	}
	lost := a.LongLost
	if g.Span.Short() {
		lost = a.Lost[rule.Bit(g.Length() == rule.RecordedMillis)]
	}
	if !waived.Waives(lost, generation) {
		found = max(found, min(g.At(lost), last))
	}
	return found
}
