package webhook

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

const (
	pathReports = "/v1/webhooks"
	maxReports  = 1 << 20

	// lateAfter is the age at which a pending event is a problem, even if no attempt fails.
	lateAfter = 5 * time.Minute
	// testTimeout ends a test before the operator's call times out.
	testTimeout = 8 * time.Second
	// testEvent is the type of a test message. It is not in the audit log.
	testEvent = "webhook.test"
)

// report is what a node knows about a webhook in its configuration.
type report struct {
	URL     string `cbor:"1,keyasint"`
	Failure string `cbor:"2,keyasint"`
}

// Register adds the call with which peers ask for this node's webhooks.
func (s *Service) Register(server *peer.Server) {
	peer.Handle(server, pathReports, peer.Members, maxReports, func(context.Context, string, struct{}) (map[string]report, error) {
		return s.reports(), nil
	})
}

// reports returns the configured webhooks by name.
func (s *Service) reports() map[string]report {
	reports := map[string]report{}
	for _, r := range *s.receivers.Load() {
		reports[r.name()] = report{URL: r.ShownURL(), Failure: *cmp.Or(r.failure.Load(), new(""))}
	}
	return reports
}

func (s *Service) ask(ctx context.Context, node string) (map[string]report, error) {
	if node == s.cfg.Self {
		return s.reports(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	return peer.Call[map[string]report](ctx, s.cfg.Client, node, pathReports, struct{}{}, maxReports)
}

// List returns the cluster's webhooks, and those that so far only this node has. It asks the leader about failures.
func (s *Service) List(ctx context.Context) ([]adminapi.Webhook, error) {
	registered, err := s.cfg.FSM.View().Webhooks()
	if err != nil || len(registered) == 0 {
		return s.unregistered(nil), err
	}
	var list []adminapi.Webhook
	atLeader, unanswered := s.ask(ctx, s.cfg.LeaderID())
	for _, w := range registered {
		queue, first, err := s.cfg.FSM.View().WebhookQueue(w.Name)
		if err != nil {
			return nil, err
		}
		r, configured := atLeader[w.Name]
		shown := show(w, cmp.Or(r.URL, s.reports()[w.Name].URL), queue, first)
		switch {
		case first == nil:
		case unanswered != nil:
			shown.Problem = "no leader answers"
		case !configured:
			shown.Problem = adminapi.WebhookUnconfigured
		case r.Failure != "":
			shown.Problem = r.Failure
		case s.age(first) > lateAfter:
			shown.Problem = fmt.Sprintf("delivery is %s behind", s.age(first).Round(time.Second))
		}
		list = append(list, shown)
	}
	return append(list, s.unregistered(registered)...), nil
}

func (s *Service) unregistered(registered []state.Webhook) []adminapi.Webhook {
	list := []adminapi.Webhook{}
	for _, r := range *s.receivers.Load() {
		if indexOf(registered, r.name()) >= 0 {
			continue
		}
		shown := show(r.filter(), r.ShownURL(), state.WebhookQueue{}, nil)
		switch {
		case len(registered) >= state.MaxWebhooks:
			shown.Problem = fmt.Sprintf("it gets no events, because the nodes have more than %d different webhooks", state.MaxWebhooks)
		default:
			shown.Problem = "it gets no events until the cluster has recorded it"
		}
		list = append(list, shown)
	}
	return list
}

func show(w state.Webhook, url string, queue state.WebhookQueue, first *state.AuditEvent) adminapi.Webhook {
	shown := adminapi.Webhook{
		Name: w.Name, URL: url, Events: append([]string{}, w.Events...), Organizations: append([]string{}, w.Organizations...),
		Delivered: queue.Done, Pending: queue.Pending(), Dropped: queue.Dropped, DroppedAt: web.TimeOrNull(queue.DroppedAt),
	}
	if first != nil {
		shown.PendingSince = web.TimeOrNull(first.At)
		shown.NextEventID, shown.NextEvent = first.ID, first.Event
	}
	return shown
}

func (s *Service) age(event *state.AuditEvent) time.Duration {
	return s.cfg.Clock().Sub(time.UnixMilli(event.At))
}

// Test sends a test message from this node to the webhook with this name or URL, or to all for "". It bypasses the queues.
func (s *Service) Test(ctx context.Context, which string) ([]adminapi.WebhookTested, error) {
	chosen := slices.DeleteFunc(slices.Clone(*s.receivers.Load()), func(r *receiver) bool {
		return !slices.Contains([]string{"", r.name(), r.URL, r.ShownURL()}, which)
	})
	if len(chosen) == 0 {
		return nil, web.NewProblem(http.StatusNotFound, "not_found", "this node has no such entry in [[webhooks]]; `sluice webhook list` shows the names")
	}
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	results := make([]adminapi.WebhookTested, len(chosen))
	var wg sync.WaitGroup
	for i, r := range chosen {
		wg.Go(func() {
			results[i] = adminapi.WebhookTested{Name: r.name(), URL: r.ShownURL()}
			if err := s.send(ctx, &r.Entry, new(s.systemEvent(testEvent, r.name()))); err != nil {
				results[i].Error = err.Error()
			}
		})
	}
	wg.Wait()
	return results, nil
}

// Stats sums up all webhooks.
type Stats struct {
	Deliveries, Failures uint64 // by this process
	Pending              uint64
	Delay                time.Duration // the age of the oldest pending event
	DroppedAt            int64         // when a queue last dropped an event, in Unix milliseconds; 0 for never
}

// Stats reads only this node's state. It leaves out what it cannot read.
func (s *Service) Stats() Stats {
	stats := Stats{Deliveries: s.deliveries.Load(), Failures: s.failures.Load()}
	list, _ := s.cfg.FSM.View().Webhooks()
	for _, w := range list {
		queue, first, _ := s.cfg.FSM.View().WebhookQueue(w.Name)
		stats.Pending += queue.Pending()
		stats.DroppedAt = max(stats.DroppedAt, queue.DroppedAt)
		if first != nil {
			stats.Delay = max(stats.Delay, s.age(first))
		}
	}
	return stats
}

// queueOf returns the current queue of a registered webhook, and its first event.
func (s *Service) queueOf(ctx context.Context, name string) (queue state.WebhookQueue, first *state.AuditEvent, err error) {
	if err := s.cfg.Cluster.CatchUp(ctx); err != nil {
		return queue, nil, err
	}
	registered, err := s.cfg.FSM.View().Webhooks()
	if err != nil {
		return queue, nil, err
	}
	if indexOf(registered, name) < 0 {
		return queue, nil, web.NewProblem(http.StatusNotFound, "not_found", "the cluster has no such webhook; `sluice webhook list` shows the names")
	}
	return s.cfg.FSM.View().WebhookQueue(name)
}
