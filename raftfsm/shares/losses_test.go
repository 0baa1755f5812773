package shares

import (
	"reflect"
	"slices"
	"testing"

	"sluice/raftfsm/state"
)

func TestReport_KeepsWhatIsKnownOfAMark(t *testing.T) {
	t.Parallel()
	var l state.LimiterState
	Report(&l, state.Loss{Node: "a", Recorded: 100, Marks: []state.LossMark{{Millis: 50}, {Millis: 100}}}, 1)
	Report(&l, state.Loss{Node: "b", Short: 100, Marks: []state.LossMark{{Millis: 100}}}, 2)
	Restore(&l, state.RestoreShares{Seen: 2}, 3)
	// A report cannot restore its own mark, or date it back.
	marks := []state.LossMark{{Millis: 100}, {Millis: 200, Index: 1, Restored: true}}
	sent := slices.Clone(marks)
	Report(&l, state.Loss{Node: "a", Recorded: 200, Marks: marks, Index: 1}, 4)
	want := []state.Loss{
		{Node: "a", Recorded: 200, Index: 4, Marks: []state.LossMark{{Millis: 100, Index: 1, Restored: true}, {Millis: 200, Index: 4}}},
		{Node: "b", Index: 2, Marks: []state.LossMark{{Millis: 100, Index: 2, Restored: true}}},
	}
	if !reflect.DeepEqual(l.Losses, want) || Seen(&l) != 4 {
		t.Errorf("the losses are %+v, and %d is seen", l.Losses, Seen(&l))
	}
	if !slices.Equal(marks, sent) {
		t.Errorf("the command was changed: %+v", marks)
	}
}

func TestReport_KeepsWhatIsKnownOfAJump(t *testing.T) {
	t.Parallel()
	var l state.LimiterState
	Report(&l, state.Loss{Node: "a", Jumps: []state.LossJump{{ToMillis: 5, UntilMillis: 90, AtMillis: 6}}}, 1)
	Restore(&l, state.RestoreShares{Seen: 1}, 2)
	jumps := []state.LossJump{{ToMillis: 5, UntilMillis: 90, AtMillis: 8}, {ToMillis: 5, UntilMillis: 95, AtMillis: 8, Restored: true}}
	Report(&l, state.Loss{Node: "a", Jumps: jumps}, 3)
	want := []state.LossJump{{ToMillis: 5, UntilMillis: 90, AtMillis: 6, Restored: true}, {ToMillis: 5, UntilMillis: 95, AtMillis: 8}}
	if got := l.Losses[0].Jumps; !slices.Equal(got, want) {
		t.Errorf("the jumps are %+v, want %+v", got, want)
	}
}

func TestRestore_NeedsToKnowAllLosses(t *testing.T) {
	t.Parallel()
	var l state.LimiterState
	Report(&l, state.Loss{Node: "a", Recorded: 1, Short: 2, Empty: 3, Marks: []state.LossMark{{Millis: 2}}}, 5)
	if Restore(&l, state.RestoreShares{Seen: 4, Refill: true}, 6) || l.Refill != 0 || l.Losses[0].Recorded != 1 || l.Losses[0].Marks[0].Restored {
		t.Fatalf("a loss that was not shown is restored: %+v", l)
	}
	want := []state.Loss{{Node: "a", Index: 5, Marks: []state.LossMark{{Millis: 2, Index: 5, Restored: true}}}}
	if !Restore(&l, state.RestoreShares{Seen: 5, Refill: true}, 7) || l.Refill != 7 || !reflect.DeepEqual(l.Losses, want) {
		t.Fatalf("after the restore: %+v", l)
	}
	if !Restore(&l, state.RestoreShares{Seen: 5}, 8) || l.Refill != 7 {
		t.Errorf("a restore without a refill leaves the order %d", l.Refill)
	}
}

func TestPrune_KeepsWhatAShareDependsOn(t *testing.T) {
	t.Parallel()
	l := state.LimiterState{
		Rosters: []state.Roster{{Nodes: []string{"old", "a"}}, {From: 10, Nodes: []string{"a"}}, {From: 20, Nodes: []string{"d"}}},
		Leaves:  []state.LeaveInfo{{Leaver: "old", Heir: "a"}, {Leaver: "a", Heir: "b"}, {Leaver: "b", Heir: "c"}},
		Losses:  []state.Loss{{Node: "old"}, {Node: "a"}, {Node: "b"}, {Node: "c"}, {Node: "member"}, {Node: "removed"}},
	}
	for _, step := range []struct {
		keepFrom        int64
		rosters, leaves int
		losses          []string
	}{
		{10, 3, 3, []string{"old", "a", "b", "c", "member"}},
		{11, 2, 2, []string{"a", "b", "c", "member"}},
		{1000, 1, 0, []string{"member"}},
	} {
		Prune(&l, step.keepFrom, func(id string) bool { return id == "member" })
		var losses []string
		for _, loss := range l.Losses {
			losses = append(losses, loss.Node)
		}
		if len(l.Rosters) != step.rosters || len(l.Leaves) != step.leaves || !slices.Equal(losses, step.losses) {
			t.Errorf("from %d on, this is kept: %+v", step.keepFrom, l)
		}
	}
}

// When three machines are replaced one by one, each new one inherits one share of the first roster, whatever the order of the IDs.
func TestHeirs_SpreadTheShares(t *testing.T) {
	t.Parallel()
	for _, joinsFirst := range []bool{true, false} {
		for _, ids := range []string{"abcdef", "abcfed", "cbadef", "defabc", "acebdf", "fdbeca", "bdface"} {
			var l state.LimiterState
			var members []string
			commit := func() { l.Rosters = append(l.Rosters, state.Roster{Nodes: slices.Clone(members)}) }
			members = []string{ids[0:1], ids[1:2], ids[2:3]}
			commit()
			for i := range 3 {
				leaver, fresh := ids[i:i+1], ids[i+3:i+4]
				members = append(members, fresh)
				if joinsFirst {
					commit()
				}
				members = members[1:]
				l.Leaves = append(l.Leaves, state.LeaveInfo{Leaver: leaver, Heir: Heirs(&l, leaver, members)[0]})
				commit()
			}
			var heirs []string
			for _, leave := range l.Leaves {
				heirs = append(heirs, leave.Heir)
			}
			if !slices.Equal(slices.Sorted(slices.Values(heirs)), slices.Sorted(slices.Values(members))) {
				t.Errorf("%s are replaced by %s, and the heirs are %v", ids[:3], ids[3:], heirs)
			}
		}
	}
}

func TestRestore_HappensOnceForTheSameLosses(t *testing.T) {
	t.Parallel()
	var l state.LimiterState
	Report(&l, state.Loss{Node: "a", Recorded: 1, Marks: []state.LossMark{{Millis: 1}}}, 5)
	c := state.RestoreShares{Seen: Seen(&l), Refill: true, Excess: &state.Excess{At: 2, Until: 9, Percent: 34}}
	if !Restore(&l, c, 6) {
		t.Fatal("the first restore is refused, want it applied")
	}
	if Restore(&l, c, 7) {
		t.Error("another node's restore of the same loss is applied, want it refused")
	}
	if want := []state.Excess{*c.Excess}; !reflect.DeepEqual(l.Excesses, want) {
		t.Errorf("the excesses are %+v, want %+v", l.Excesses, want)
	}
}

func TestRestore_KeepsTheSumOfOpenExcesses(t *testing.T) {
	t.Parallel()
	const restores = 3 * maxExcesses
	var l state.LimiterState
	for i := range int64(restores) {
		Restore(&l, state.RestoreShares{Excess: &state.Excess{At: i, Until: 1000 - i, Percent: 34, Bursts: 1}}, 1)
	}
	var sum state.Excess
	for _, e := range l.Excesses {
		sum = state.Excess{Until: max(sum.Until, e.Until), Percent: sum.Percent + e.Percent, Bursts: sum.Bursts + e.Bursts}
	}
	if want := (state.Excess{Until: 1000, Percent: 34 * restores, Bursts: restores}); sum != want {
		t.Errorf("the excesses add up to %+v, want %+v", sum, want)
	}
	if len(l.Excesses) != maxExcesses {
		t.Errorf("the list has %d elements, want %d", len(l.Excesses), maxExcesses)
	}
	Restore(&l, state.RestoreShares{Excess: &state.Excess{At: 1000}}, 2)
	if len(l.Excesses) != 1 {
		t.Errorf("after all windows have ended, the list is %+v, want only the latest restore", l.Excesses)
	}
}
