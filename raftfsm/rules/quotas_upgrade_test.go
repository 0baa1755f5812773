package rules_test

import (
	"slices"
	"testing"
	"time"

	"sluice/limiter/quota"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

// upgradeLog applies commands in the middle of June 2030, which is month 725.
type upgradeLog struct {
	*testing.T
	store *recordtest.Store
	index uint64
	now   int64
}

const (
	upgradeMonth = 725
	// pledgeEnd is when the pledges for that month expire: 33 days after its end.
	pledgeEnd = 1_911_945_600_000
)

func (l *upgradeLog) apply(want string, commands ...state.Command) {
	l.Helper()
	for _, cmd := range commands {
		data, err := state.Encode(state.Envelope{ProposedAt: l.now, Command: cmd})
		if err != nil {
			l.Fatal(err)
		}
		l.index++
		if result, err := l.store.Apply(l.index, data); err != nil || result.Refused != want {
			l.Fatalf("%T: got %+v, %v", cmd, result, err)
		}
	}
}

func upgradeValue[T any](l *upgradeLog, key []byte) *T {
	l.Helper()
	value, err := record.NewView(l.store).Quota(key)
	if err != nil {
		l.Fatal(err)
	}
	v, err := quota.Decode[T](value)
	if err != nil {
		l.Fatal(err)
	}
	return v
}

// draw lets node a take all that is free of a new month of 3,000 with this bucket, and returns the record.
func (l *upgradeLog) draw(bucket byte) *quota.Record {
	l.Helper()
	id := quota.ID{0: bucket, 20: 1, 21: 0x30, 23: 0x40} // a fixed window of a calendar month
	item := quota.Item{Quota: id, Bucket: [16]byte{bucket}, Limit: 3000, Need: 3000, Dates: quota.DatesOf(id, l.now)}
	sync := quota.Sync{Incarnation: 1, Number: l.index, File: 1, At: l.now, Items: []quota.Item{item}}
	l.apply("", state.SyncQuotas{Node: "a", Sync: quota.Encode(sync)})
	return upgradeValue[quota.Record](l, quota.RecordKey(id))
}

func TestRaiseLevel_PledgesBoundWhatANodeHasNotReported(t *testing.T) {
	t.Parallel()
	l := &upgradeLog{T: t, store: recordtest.New(), now: time.Date(2030, 6, 15, 0, 0, 0, 0, time.UTC).UnixMilli()}
	pledge := func(node string, bucket byte, units int64) state.Command {
		p := state.Pledge{Bucket: append([]byte{bucket}, make([]byte, 15)...), Number: upgradeMonth, Units: units, Until: pledgeEnd}
		return state.RaisePledges{Node: node, Pledges: []state.Pledge{p}}
	}
	report := func(node string) state.Command {
		return state.ReportLedger{Node: node, Report: quota.Encode(quota.Report{Incarnation: 1, Last: true})}
	}
	l.apply("", state.RaiseLevel{Level: 4}, state.SetRoster{Nodes: []string{"a", "b", "c"}}, state.Horizon{Until: l.now + 10_000},
		state.PutNode{Node: state.NodeInfo{ID: "d"}}, pledge("b", 1, 40), pledge("c", 1, 25), pledge("c", 2, 2000),
		state.ResetBucket{Buckets: []state.ResetTarget{{Bucket: append([]byte{3}, make([]byte, 15)...)}}}, pledge("c", 3, 500),
		state.RaiseLevel{Level: 5})
	if got := upgradeValue[quota.Upgrade](l, quota.UpgradeKey()).Awaited(); !slices.Equal(got, []string{"a", "b", "c", "d"}) {
		t.Errorf("awaited: %q", got)
	}
	l.apply(state.CodeConflict, pledge("c", 1, 900))
	l.apply(state.CodeInvalid, state.ReportLedger{Node: "a", Report: quota.Encode(quota.Report{Pieces: []quota.Piece{{Data: []byte{1}}}})})
	l.apply("", report("a"), report("d"))
	for bucket, want := range []int64{1: 40 + 25, 2: 2000, 3: 8 + 8, 4: 8 + 8} { // bucket 2: at most the two shares
		if bucket == 0 {
			continue
		}
		if r := l.draw(byte(bucket)); r.Adoption.Reserved != want || r.Allowances[0].Out != 3000-want {
			t.Errorf("bucket %d: %+v, want %d reserved", bucket, r, want)
		}
	}

	l.apply("", report("b"), state.PutNode{Node: state.NodeInfo{ID: "c", RemovedAt: 1}}, report("c"))
	for range 2 {
		if r := l.draw(1); r.Adoption.Reserved != 0 || !slices.Equal(r.Spent, []int64{25}) || r.Period.InDoubt != 25 {
			t.Errorf("after c was removed: %+v, want its pledge in doubt", r)
		}
	}

	l.now = pledgeEnd + 366*24*3_600_000
	l.apply("", state.Horizon{Until: l.now}, state.Prune{})
	r := l.draw(1)
	pledges, err := record.NewView(l.store).Pledges("c")
	if u := upgradeValue[quota.Upgrade](l, quota.UpgradeKey()); err != nil || pledges != nil || u.Sources != nil || r.Adoption != (quota.Adoption{}) {
		t.Errorf("a year later, the state still has %+v, %+v and %+v; %v", pledges, u, r.Adoption, err)
	}
}

// A recovery may have lost the last pledges of the nodes that it removes.
func TestRaiseLevel_WholeShareOfANodeWithoutAnHeirIsInDoubt(t *testing.T) {
	t.Parallel()
	for heir, want := range map[string]int64{"": 1500, "a": 8} {
		l := &upgradeLog{T: t, store: recordtest.New(), now: time.Date(2030, 6, 15, 0, 0, 0, 0, time.UTC).UnixMilli()}
		l.apply("", state.RaiseLevel{Level: 4}, state.SetRoster{Nodes: []string{"a", "b"}}, state.Horizon{Until: l.now + 10_000},
			state.PutNode{Node: state.NodeInfo{ID: "b", RemovedAt: 1}})
		if heir != "" {
			l.apply("", state.Leave{Leaver: "b", Heir: heir, List: make([]byte, 32)})
		}
		l.apply("", state.RaiseLevel{Level: 5}, state.ReportLedger{Node: "a", Report: quota.Encode(quota.Report{Incarnation: 1, Last: true})})
		if r := l.draw(1); !slices.Equal(r.Spent, []int64{want}) {
			t.Errorf("heir %q: %+v, want %d in doubt", heir, r, want)
		}
	}
}
