package rules

import (
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// This file has the rules that add and remove webhooks, and take events from their queues. [batch.Audit] fills the queues.

// maxRemovedEvents is how many pending events one command removes.
const maxRemovedEvents = 5000

// maxMovedEvents is the same for a queue with an heir.
const maxMovedEvents = 200

// putWebhook applies [state.PutWebhook].
func putWebhook(b *batch.Batch, c state.PutWebhook) state.Result {
	w := c.Webhook
	if !batch.ValidID(w.Name) || len(w.Events) == 0 || !validFilter(w.Events) || !validFilter(w.Organizations) {
		return batch.Refuse(state.CodeInvalid)
	}
	list, i := findWebhook(b, w.Name)
	switch {
	case i >= 0:
		list[i] = w
	case len(list) >= state.MaxWebhooks:
		return batch.Refuse(state.CodeConflict)
	default:
		list = append(list, w)
	}
	b.Store(record.AtWebhooks, list)
	return state.Result{}
}

func validFilter(list []string) bool {
	return len(list) <= state.MaxWebhookFilter && !slices.ContainsFunc(list, func(s string) bool { return !batch.ValidID(s) })
}

// findWebhook returns all webhooks, and the index of the one with this name or -1.
func findWebhook(b *batch.Batch, name string) ([]state.Webhook, int) {
	list := *batch.LoadOrZero[[]state.Webhook](b, record.AtWebhooks)
	return list, slices.IndexFunc(list, func(w state.Webhook) bool { return w.Name == name })
}

// removeWebhook applies [state.RemoveWebhook].
func removeWebhook(b *batch.Batch, c state.RemoveWebhook) state.Result {
	list, i := findWebhook(b, c.Name)
	if i < 0 {
		return state.Result{}
	}
	if len(list[i].Events) > 0 {
		batch.Audit(b, c.Audit)
		list[i].Events = nil
	}
	key := record.Webhook.Key(c.Name)
	queue := batch.LoadOrZero[state.WebhookQueue](b, key)
	count := min(queue.Pending(), maxRemovedEvents)
	if heir := slices.IndexFunc(list, func(w state.Webhook) bool { return w.Name == c.Heir }); heir >= 0 && heir != i {
		count = min(count, maxMovedEvents)
		events := make([]*state.AuditEvent, count)
		for n := range count {
			events[n] = batch.LoadOrZero[state.AuditEvent](b, record.WebhookEventKey(c.Name, queue.Done+1+n))
		}
		batch.QueueFor(b, &list[heir], events)
	}
	if advanceQueue(b, c.Name, queue, count); queue.Pending() == 0 {
		b.Delete(key)
		list = slices.Delete(list, i, i+1)
	}
	b.Store(record.AtWebhooks, list)
	return state.Result{}
}

// ackWebhook applies [state.AckWebhook].
func ackWebhook(b *batch.Batch, c state.AckWebhook) state.Result {
	if !batch.ValidID(c.Name) {
		return batch.Refuse(state.CodeInvalid)
	}
	queue := batch.LoadOrZero[state.WebhookQueue](b, record.Webhook.Key(c.Name))
	if first := batch.Load[state.AuditEvent](b, record.WebhookEventKey(c.Name, queue.Done+1)); first != nil && first.ID == c.EventID {
		advanceQueue(b, c.Name, queue, 1)
	}
	return state.Result{}
}

// advanceQueue deletes the first n events of a queue.
func advanceQueue(b *batch.Batch, name string, queue *state.WebhookQueue, n uint64) {
	for range n {
		queue.Done++
		key := record.WebhookEventKey(name, queue.Done)
		releaseQueued(b, name, batch.LoadOrZero[state.AuditEvent](b, key).OrganizationID)
		b.Delete(key)
	}
	b.Store(record.Webhook.Key(name), queue)
}

// releaseQueued takes one event from an organization's count in a queue.
func releaseQueued(b *batch.Batch, name, organization string) {
	key := record.WebhookShareKey(name, organization)
	share := batch.LoadOrZero[state.WebhookQueue](b, key)
	if share.Pending() <= 1 {
		b.Delete(key)
		return
	}
	share.Done++
	b.Store(key, share)
}
