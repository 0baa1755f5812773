package record_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

func TestAudit_FilterCursorAndPrune(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	var events []state.AuditEvent
	for i := range 40 {
		// Ids do not rise with time: two nodes' clocks differ, and the order is that of the times.
		e := fsmtest.Event(fmt.Sprintf("%02d", (i*7)%40), []string{"org_a", "org_b", ""}[i%3], []string{"api_key.created", "api_key.revoked", "session.created"}[i%3], int64(1000+i/2))
		e.ActorID = []string{"usr_1", "usr_2"}[i%2]
		e.SubjectID = []string{"key_1", "key_2", "key_3", ""}[i%4]
		e.Result = []string{"success", "failure", "success", "denied", "success"}[i%5]
		events = append(events, e)
	}
	for _, chunk := range slices.Collect(slices.Chunk(events, 10)) {
		f.Must(state.AppendAudit{Events: chunk})
	}
	f.Must(state.AppendAudit{Events: events[:3]}) // known ids change nothing
	f.Must(state.AppendAudit{Events: []state.AuditEvent{{ID: ""}, {ID: "evt_bad", OrganizationID: "a\x00b"}}})
	slices.SortFunc(events, func(a, b state.AuditEvent) int {
		if a.At != b.At {
			return int(b.At - a.At)
		}
		if a.ID > b.ID {
			return -1
		}
		return 1
	})
	for name, filter := range map[string]state.AuditFilter{
		"all":      {},
		"org":      {OrganizationID: "org_a"},
		"event":    {Event: "api_key.revoked"},
		"group":    {Event: "api_key.*"},
		"actor":    {ActorID: "usr_2"},
		"since":    {Since: 1010},
		"until":    {Until: 1010},
		"span":     {Since: 1005, Until: 1012, OrganizationID: "org_b"},
		"nothing":  {OrganizationID: "org"},
		"no group": {Event: "api*"},
		"subject":  {SubjectID: "key_2"},
		"result":   {Result: "denied"},
		"both":     {SubjectID: "key_1", Result: "success", OrganizationID: "org_b"},
		"mixed":    {OrganizationID: "org_a", Event: "api_key.*", ActorID: "usr_1", Since: 1001, Until: 1018},
	} {
		var want, got []string
		for _, e := range events {
			group := filter.Event == "" || e.Event == filter.Event || filter.Event == "api_key.*" && e.Event[:8] == "api_key."
			if group && (filter.OrganizationID == "" || e.OrganizationID == filter.OrganizationID) && (filter.ActorID == "" || e.ActorID == filter.ActorID) &&
				(filter.SubjectID == "" || e.SubjectID == filter.SubjectID) && (filter.Result == "" || e.Result == filter.Result) &&
				e.At >= filter.Since && (filter.Until == 0 || e.At < filter.Until) {
				want = append(want, e.ID)
			}
		}
		for before := ""; ; {
			page, next := f.Audit(filter, before, 3)
			for _, e := range page {
				got = append(got, e.ID)
			}
			if next == "" {
				break
			}
			if len(page) < 3 || next != page[2].ID {
				t.Errorf("%s: next is %s after %d events", name, next, len(page))
			}
			before = next
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	if result := f.Must(state.Prune{AuditBefore: 1005, Max: 4}); result.Count != 4 {
		t.Errorf("pruned %d, want 4", result.Count)
	}
	if result := f.Must(state.Prune{AuditBefore: 1005}); result.Count != 6 {
		t.Errorf("pruned %d, want the other 6", result.Count)
	}
	if left, _ := f.Audit(state.AuditFilter{}, "", 100); len(left) != 30 || left[29].At != 1005 {
		t.Errorf("%d left", len(left))
	}
	if page, _ := f.Audit(state.AuditFilter{}, "evt_00", 100); len(page) != 0 {
		t.Errorf("after an event that was pruned: %d events", len(page))
	}
	if page, _ := f.Audit(state.AuditFilter{OrganizationID: "org_a", Until: 1005}, "", 100); len(page) != 0 {
		t.Errorf("pruned events are listed: %+v", page)
	}
}

func TestAudit_LongLog(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	const count, each = 2*record.AuditScan + 500, 500
	for i := 0; i < count; i += each {
		events := make([]state.AuditEvent, each)
		for j := range events {
			events[j] = state.AuditEvent{ID: fmt.Sprintf("evt_%06d", i+j), OrganizationID: "org_a", Event: "session.created", At: int64(i + j)}
		}
		if i == 0 {
			events[0].Event = "organization.created"
		}
		f.Must(state.AppendAudit{Events: events})
	}
	// The one event that is asked for is the oldest: no call looks at them all, and none is missed.
	var got []string
	calls := 0
	for before := ""; ; calls++ {
		page, next := f.Audit(state.AuditFilter{OrganizationID: "org_a", Event: "organization.*"}, before, 1)
		for _, e := range page {
			got = append(got, e.ID)
		}
		if before = next; next == "" {
			break
		}
	}
	if !slices.Equal(got, []string{"evt_000000"}) || calls != 2 {
		t.Errorf("got %v after %d cut pages, want the oldest after 2", got, calls)
	}
	if page, next := f.Audit(state.AuditFilter{}, "", 2); len(page) != 2 || next != page[1].ID {
		t.Errorf("without a filter: %d events, next %q", len(page), next)
	}
}
