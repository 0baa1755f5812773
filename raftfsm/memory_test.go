package raftfsm_test

import (
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

// The same log gives the same results and reads in Badger, with its indexes and a warm cache, and in memory without either.
func TestView_AgreesWithPlainReadsInMemory_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for level := uint64(1); level <= state.Level; level++ {
		logs := randomLog(t, level, 1000)
		logs[0] = fsmtest.LogOf(t, 1, state.Envelope{Command: state.RaiseLevel{Level: level}})
		f, memory := fsmtest.Fresh(t), recordtest.New()
		f.FSM.AwaitIndex(t)
		for batch := range slices.Chunk(logs, 10) {
			for i, got := range f.FSM.ApplyBatch(batch) {
				if entry := batch[i]; entry.Type == raft.LogCommand {
					if want, err := memory.Apply(entry.Index, entry.Data); err != nil || !reflect.DeepEqual(got, want) {
						t.Fatalf("level %d, entry %d: %+v in Badger, %+v in memory (%v)", level, entry.Index, got, want, err)
					}
				}
			}
			got := readAll(t, f.View)
			for name, want := range readAll(t, record.NewView(memory)) {
				if !reflect.DeepEqual(got[name], want) {
					t.Fatalf("level %d, entry %d, %s: %+v in Badger, %+v in memory", level, f.FSM.AppliedIndex(), name, got[name], want)
				}
			}
		}
	}
}

// readAll asks a view about the names that randomLog uses.
func readAll(t *testing.T, v *record.View) map[string]any {
	t.Helper()
	must := fsmtest.Get[any](t)
	all := map[string]any{"Level": v.Level(), "Users": must(v.Users("usr_a", 3)), "AllKeys": must(v.AllKeys("", "", 100))}
	for letter := 'a'; letter <= 'z'; letter++ {
		x := string(letter)
		auth, err := v.KeyAuth(fsmtest.Hash32("secret " + x))
		if auth != nil && auth.Organization != nil {
			auth.Organization.Keys = 0 // changes without raising the epoch
		}
		all["KeyAuth "+x] = must(auth, err)
		all["KeyByHash "+x] = must(v.KeyByHash(fsmtest.Hash32("secret " + x)))
		all["TokenAuth "+x] = must(v.TokenAuth("ses_"+x, "usr_"+x, ""))
		all["TokenAuth in org_a "+x] = must(v.TokenAuth("ses_"+x, "usr_"+x, "org_a"))
		all["SessionsOf "+x] = must(v.SessionsOf("usr_" + x))
		all["PlannedOrganizations "+x] = must(v.PlannedOrganizations("usr_" + x))
		filter := state.AuditFilter{OrganizationID: "org_" + x}
		first, next, err := v.Audit(filter, "", 3)
		all["Audit "+x] = must(first, err)
		second, _, err := v.Audit(filter, next, 3)
		all["Audit, second page "+x] = must(second, err)
	}
	return all
}
