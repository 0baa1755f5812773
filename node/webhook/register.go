package webhook

import (
	"context"
	"slices"
	"strconv"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/web"
	"sluice/node/datadir"
	"sluice/node/wait"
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

func (s *Service) levelReached() bool {
	return s.cfg.FSM.Level() >= state.LevelOf(state.TypePutWebhook)
}

func (s *Service) register(ctx context.Context) error {
	list, err := s.cfg.FSM.View().Webhooks()
	if err != nil || !s.levelReached() {
		return err
	}
	leads := s.cfg.Cluster.Leader()
	for _, r := range *s.receivers.Load() {
		i := indexOf(list, r.name())
		missing := i < 0 && len(list) < state.MaxWebhooks
		differs := i >= 0 && !(slices.Equal(list[i].Events, r.Events) && slices.Equal(list[i].Organizations, r.Organizations))
		if missing || differs && leads {
			if err := s.propose(ctx, state.PutWebhook{Webhook: r.filter()}); err != nil {
				return err
			}
		}
	}
	for _, w := range list {
		if leads && s.abandoned(ctx, w.Name) {
			return s.remove(ctx, w.Name)
		}
	}
	return nil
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

func (s *Service) remove(ctx context.Context, name string) error {
	queue, _, err := s.cfg.FSM.View().WebhookQueue(name)
	if err != nil {
		return err
	}
	if queue.Pending() > 0 {
		s.cfg.Log.Warn("removing a webhook with undelivered events", "webhook", name, "events", queue.Pending())
	}
	event := s.systemEvent("webhook.removed", name)
	event.Detail = []state.Pair{{Name: "undelivered", Value: strconv.FormatUint(queue.Pending(), 10)}}
	return s.propose(ctx, state.RemoveWebhook{Name: name, Audit: []state.AuditEvent{event}})
}

func (s *Service) systemEvent(name, webhook string) state.AuditEvent {
	now := s.cfg.Clock()
	return state.AuditEvent{
		ID: web.NewID(web.IDEvent, now), Event: name, At: now.UnixMilli(), Result: cluster.ResultSuccess,
		ActorType: cluster.KindSystem, SubjectType: "webhook", SubjectID: webhook,
	}
}
