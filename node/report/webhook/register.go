package webhook

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/node/base/wait"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// keepRegistered makes the replicated filters follow the configurations, until ctx ends.
//
// The nodes' files differ while a change is rolled out. So any node adds a webhook, only the leader changes its filter, and it
// is removed only if no member has it.
func (s *Service) keepRegistered(ctx context.Context) {
	var changed wait.Broadcast // a new level or a restore
	defer s.cfg.FSM.Subscribe(changed.Signal)()
	for ctx.Err() == nil {
		next := changed.Wait()
		if err := s.register(ctx); err != nil {
			s.cfg.Log.Debug("webhooks not registered", "error", err)
		}
		select {
		case <-next:
		case <-time.After(time.Second):
		case <-ctx.Done():
		}
	}
}

func (s *Service) register(ctx context.Context) error {
	list, err := s.cfg.FSM.View().Webhooks()
	if err != nil {
		return err
	}
	leads := s.cfg.Cluster.Leader()
	for _, r := range *s.receivers.Load() {
		i := indexOf(list, r.name())
		missing := i < 0 && len(list) < state.MaxWebhooks
		differs := i >= 0 && !(slices.Equal(list[i].Events, r.Events) && slices.Equal(list[i].Organizations, r.Organizations))
		if missing || differs && leads {
			w := r.filter()
			if missing {
				w.Replaces = s.replacedBy(r, list)
			} else {
				w.Replaces = list[i].Replaces
			}
			if err := s.propose(ctx, state.PutWebhook{Webhook: w}); err != nil {
				return err
			}
		}
	}
	for _, w := range list {
		if leads && s.abandoned(ctx, w.Name) {
			if err := s.retire(ctx, w, list); err != nil {
				return err
			}
		}
	}
	return nil
}

// replacedBy returns the registered webhook whose URL the new receiver r corrects, or "". An entry without a name is known by its URL. So
// it replaces another if it is the only such entry that this node has added, and the other the only one that this node lacks.
func (s *Service) replacedBy(r *receiver, list []state.Webhook) string {
	receivers := *s.receivers.Load()
	added := slices.DeleteFunc(slices.Clone(receivers), func(r *receiver) bool { return r.Name != "" || indexOf(list, r.name()) >= 0 })
	gone := slices.DeleteFunc(slices.Clone(list), func(w state.Webhook) bool {
		return !isUnnamed.MatchString(w.Name) || slices.ContainsFunc(receivers, func(r *receiver) bool { return r.name() == w.Name })
	})
	if r.Name != "" || len(added) != 1 || len(gone) != 1 || s.cfg.FSM.Level() < state.Level16 {
		return ""
	}
	return gone[0].Name
}

// retire removes a webhook that no member has. Its pending events go to the webhook that replaces it. Without one, they wait for an operator.
func (s *Service) retire(ctx context.Context, w state.Webhook, list []state.Webhook) error {
	queue, _, err := s.cfg.FSM.View().WebhookQueue(w.Name)
	if err != nil {
		return err
	}
	c := state.RemoveWebhook{Name: w.Name}
	undelivered := queue.Pending()
	if i := slices.IndexFunc(list, func(heir state.Webhook) bool { return heir.Replaces == w.Name }); i >= 0 {
		c.Heir, undelivered = list[i].Name, 0
	}
	beingRemoved := len(w.Events) == 0
	if undelivered > 0 && !beingRemoved {
		return nil
	}
	c.Audit = s.removal(w.Name, undelivered)
	return s.propose(ctx, c)
}

func indexOf(list []state.Webhook, name string) int {
	return slices.IndexFunc(list, func(w state.Webhook) bool { return w.Name == name })
}

// abandoned reports whether every member answers that it lacks a webhook.
func (s *Service) abandoned(ctx context.Context, name string) bool {
	mayHave := func(m datadir.Member) bool {
		reports, err := s.ask(ctx, m.ID)
		_, has := reports[name]
		return has || err != nil
	}
	return !mayHave(datadir.Member{ID: s.cfg.Self}) && !slices.ContainsFunc(s.cfg.Members(), mayHave)
}

// Discard removes a webhook that no member has, with its pending events. It returns their number.
func (s *Service) Discard(ctx context.Context, name string) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*clusterTimeout)
	defer cancel()
	queue, _, err := s.queueOf(ctx, name)
	if err != nil {
		return 0, err
	}
	if !s.abandoned(ctx, name) {
		return 0, web.NewProblem(http.StatusConflict, "conflict", "nothing was skipped: first delete the webhook's entry on every node, and start all nodes")
	}
	return queue.Pending(), s.propose(ctx, state.RemoveWebhook{Name: name, Audit: s.removal(name, queue.Pending())})
}

func (s *Service) removal(name string, undelivered uint64) []state.AuditEvent {
	event := s.systemEvent("webhook.removed", name)
	event.Detail = []state.Pair{{Name: "undelivered", Value: strconv.FormatUint(undelivered, 10)}}
	return []state.AuditEvent{event}
}

func (s *Service) systemEvent(name, webhook string) state.AuditEvent {
	now := s.cfg.Clock()
	return state.AuditEvent{
		ID: web.NewID(web.IDEvent, now), Event: name, At: now.UnixMilli(), Result: replica.ResultSuccess,
		ActorType: replica.KindSystem, SubjectType: "webhook", SubjectID: webhook,
	}
}
