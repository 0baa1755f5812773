package table

import (
	"reflect"
	"strings"
	"testing"

	"sluice/limiter/internal/wire"
)

// Whoever adds a field to what a bucket is made of has to say what becomes of it when the bucket is packed: kept by
// AppendPacked and Unpack, a reason for Packable to return false, or computed again.
func TestPacked_KnowsEveryField(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		of   any
		want string
	}{
		{Bucket{}, "ID Span Alg Overflow Strict Live Dirty recent SkipSweep NoTenant Index Tenant dirtyKind ListAt Limit Subwindows Headroom Stamps Slots rank Peers transfers Ask Tokens Spare First"},
		{Subwindow{}, "N Used Given Received Earlier Transfers Slot Lost Inexact Audited Refused"},
		{wire.TransferCounter{}, "Value Inc Peer Out Kind After"},
		{wire.Counters{}, "N Limit Base Wait Lost Inexact Ages Subwindows Oldest Newest"},
		{PeerState{}, "Peer Denied Unanswered Inc Seq AskSeq AskSubwindow AskWant AskSent BackoffUntil Counters"},
		{ask{}, "BackoffUntil Waiting BySubwindow Queued OverdueAt Waiters Missed FailedSearches SearchedAt SearchFrom RepeatFrom"},
		{Tokens{}, "Content Frac At Limit Burst Spent SpentAt SpentLimit Highest Due Missing Filled Spilled SpillEnded Birth Generation Counted CountFrom Loans"},
		{TokenLoans{}, "In Out Peers InBorrowers Outdated Collection FailedBorrows YieldTo"},
		{Lease{}, "Amount End Inc Seq Peer"},
		{PeerTokens{}, "Content Heard Inc Seq AskSeq AskMono AskSent AskWant AskSilent Replaced ClaimedAt ServedInc ServedSeq BackoffUntil Counted CountFrom Denied Peer"},
	} {
		var fields []string
		kind := reflect.TypeOf(c.of)
		for i := range kind.NumField() {
			fields = append(fields, kind.Field(i).Name)
		}
		if got := strings.Join(fields, " "); got != c.want {
			t.Errorf("%s has the fields %q, its packed form knows of %q", kind, got, c.want)
		}
	}
}
