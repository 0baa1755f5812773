package rules_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/batch"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

func webhook(name string, events ...string) state.PutWebhook {
	return state.PutWebhook{Webhook: state.Webhook{Name: name, Events: events, Organizations: []string{"org_a"}}}
}

func happened(id, org, name string, at int64) state.AppendAudit {
	return state.AppendAudit{Events: []state.AuditEvent{fsmtest.Event(id, org, name, at)}}
}

func withWebhook(t *testing.T, events ...string) *fsmtest.Fixture {
	t.Helper()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("c"))
	f.Must(state.RaiseLevel{Level: 5})
	f.Must(webhook("all", "*"))
	for _, id := range events {
		f.Must(happened(id, "org_a", "quota.reached", 1))
	}
	return f
}

// wantQueue empties a queue. It acknowledges each event twice, as two leaders may.
func wantQueue(t *testing.T, f *fsmtest.Fixture, name, want string) {
	t.Helper()
	var got []string
	for range 10 {
		_, first, err := f.View.WebhookQueue(name)
		if err != nil {
			t.Fatal(err)
		}
		if first != nil {
			got = append(got, strings.TrimPrefix(first.ID, "evt_"))
			f.Must(state.AckWebhook{Name: name, EventID: first.ID})
			f.Must(state.AckWebhook{Name: name, EventID: first.ID})
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("the queue of %s has %v, want %s", name, got, want)
	}
}

func TestQueue_HasTheLogsOrderAndOutlivesPruning(t *testing.T) {
	t.Parallel()
	f := withWebhook(t)
	f.Must(webhook("some", "quota.*", "api_key.leaked"))
	f.Must(happened("z", "org_a", "quota.reached", 9))
	f.Must(happened("z", "org_a", "quota.reached", 9))
	f.Must(happened("stranger", "org_b", "quota.reached", 8))
	f.Must(happened("nobody", "", "quota.reached", 8))
	f.Must(happened("y", "org_a", "api_key.created", 7))
	f.Must(happened("x", "org_a", "api_key.leaked", 6))
	f.Must(state.Prune{AuditBefore: 100})
	f.Must(webhook("some", "balance.*"))
	wantQueue(t, f, "all", "z y x")
	wantQueue(t, f, "some", "z x")
}

func TestQueue_TakesAllOrganizationsFromLevel10(t *testing.T) {
	t.Parallel()
	f := withWebhook(t)
	f.Must(state.PutWebhook{Webhook: state.Webhook{Name: "app", Events: []string{"user.*", "cluster.*"}, Organizations: []string{state.AllOrganizations}}})
	f.Must(state.RaiseLevel{Level: state.Level9})
	f.Must(happened("early", "org_b", "user.registered", 1))
	f.Must(state.RaiseLevel{Level: state.Level10})
	f.Must(happened("user", "org_b", "user.deleted", 2))
	f.Must(happened("cluster", "", "cluster.restored", 3))
	f.Must(happened("other", "org_a", "api_key.created", 4))
	wantQueue(t, f, "app", "user cluster")
	wantQueue(t, f, "all", "other")
}

func TestQueue_TakesSellersAndCountsWhatItDrops(t *testing.T) {
	t.Parallel()
	store := recordtest.New()
	store.Set(record.Org.Key("seller"), state.Organization{ID: "seller", Seller: true})
	store.Set(record.Org.Key("stranger"), state.Organization{ID: "stranger"})
	store.Set(record.AtWebhooks, []state.Webhook{{Name: "full", Events: []string{"*"}}, {Name: "free", Events: []string{"*"}}})
	store.Set(record.Webhook.Key("full"), state.WebhookQueue{Queued: state.MaxWebhookQueue - 1})
	store.Set(record.WebhookShareKey("full", "seller"), state.WebhookQueue{Queued: state.MaxWebhookQueue - 1})
	store.Set(record.Org.Key("quiet"), state.Organization{ID: "quiet", Seller: true}) // loses nothing to the other seller
	for i, org := range []string{"stranger", "seller", "missing", "seller", "quiet"} {
		entry := fsmtest.LogOf(t, uint64(i+1), state.Envelope{ProposedAt: 7, Command: happened(fmt.Sprint(i), org, "a.b", 1)})
		fsmtest.Get[state.Result](t)(store.Apply(entry.Index, entry.Data))
	}
	for name, want := range map[string]state.WebhookQueue{"free": {Queued: 3}, "full": {Queued: state.MaxWebhookQueue + 1, Dropped: 1, DroppedAt: 7}} {
		if got, _, err := record.NewView(store).WebhookQueue(name); got != want {
			t.Errorf("%s: got %+v, %v, want %+v", name, got, err, want)
		}
	}
}

// A rule can make more events than its command holds. Their copies must not outgrow a transaction of 2.5 MB.
func TestQueue_BoundsOneEntry(t *testing.T) {
	t.Parallel()
	store := recordtest.New()
	store.Set(record.AtWebhooks, []state.Webhook{webhook("a", "*").Webhook, webhook("b", "*").Webhook})
	events := make([]state.AuditEvent, 2048)
	for i := range events {
		events[i] = state.AuditEvent{ID: fmt.Sprint(i), OrganizationID: "org_a", SubjectID: strings.Repeat("x", 400)}
	}
	store.Edit(func(b *batch.Batch) {
		if batch.Audit(b, events); !b.Fits(2_100_000, 20_000) {
			t.Error("the entry is too large")
		}
	})
	if q, _, err := record.NewView(store).WebhookQueue("b"); q.Queued+q.Dropped != 2048 {
		t.Errorf("got %+v, %v, want each event queued or counted", q, err)
	}
}

func TestPut_Bounds(t *testing.T) {
	t.Parallel()
	f := withWebhook(t)
	for _, c := range []state.Command{webhook("", "*"), webhook("a"), webhook("a", ""), state.AckWebhook{}} {
		f.Refused(state.CodeInvalid, c)
	}
	for i := range state.MaxWebhooks - 1 {
		f.Must(webhook(fmt.Sprint(i), "*"))
	}
	f.Refused(state.CodeConflict, webhook("more", "*"))
}

func TestRemove_TakesALongQueueInSteps(t *testing.T) {
	t.Parallel()
	f := withWebhook(t)
	for i := range 11 {
		var c state.AppendAudit
		for j := range 500 {
			c.Events = append(c.Events, state.AuditEvent{ID: fmt.Sprint(i, j), OrganizationID: "org_a"})
		}
		f.Must(c)
	}
	for i, want := range []uint64{500, 0, 0} {
		f.Must(state.RemoveWebhook{Name: "all", Audit: happened(fmt.Sprint("r", i), "", "webhook.removed", 5).Events})
		f.Must(happened(fmt.Sprint("late", i), "org_a", "a.b", 1))
		if queue, _, err := f.View.WebhookQueue("all"); err != nil || queue.Pending() != want {
			t.Errorf("step %d leaves %+v, %v, want %d events", i, queue, err, want)
		}
	}
	events, _ := f.Audit(state.AuditFilter{Since: 5}, "", 9)
	if left := fsmtest.Get[[]state.Webhook](t)(f.View.Webhooks()); len(events) != 1 || len(left) != 0 {
		t.Errorf("audited %v, and left %v", events, left)
	}
}

func TestRestore_KeepsRunningQueuesOrTakesTheBackups(t *testing.T) {
	t.Parallel()
	backup := fsmtest.TakeSnapshot(t, withWebhook(t, "a", "b").FSM)
	for want, f := range map[string]*fsmtest.Fixture{"a b next": withWebhook(t), "own next": withWebhook(t, "own")} {
		moment := fsmtest.Get[*raftfsm.Moment](t)(f.FSM.Moment())
		var merged bytes.Buffer
		err := moment.WriteReplaced(&merged, bytes.NewReader(backup), raftfsm.Replacement{})
		moment.Close()
		if err == nil {
			err = f.FSM.Restore(fsmtest.Reader(merged.Bytes()))
		}
		if err != nil {
			t.Fatal(err)
		}
		f.Must(happened("next", "org_a", "a.b", 1))
		wantQueue(t, f, "all", want)
	}
}

func TestAck_GivesTheOrganizationRoomAgain(t *testing.T) {
	t.Parallel()
	store := recordtest.New()
	store.Set(record.AtWebhooks, []state.Webhook{webhook("a", "*").Webhook})
	store.Set(record.WebhookShareKey("a", "org_a"), state.WebhookQueue{Queued: state.MaxWebhookQueue - 1})
	for i, c := range []state.Command{
		happened("x", "org_a", "a.b", 1), state.AckWebhook{Name: "a", EventID: "evt_x"}, happened("y", "org_a", "a.b", 1), happened("z", "org_a", "a.b", 1),
	} {
		entry := fsmtest.LogOf(t, uint64(i+1), state.Envelope{ProposedAt: 7, Command: c})
		fsmtest.Get[state.Result](t)(store.Apply(entry.Index, entry.Data))
	}
	if q, _, err := record.NewView(store).WebhookQueue("a"); q.Queued != 2 || q.Dropped != 1 {
		t.Errorf("got %+v, %v, want 2 queued and 1 dropped", q, err)
	}
}
