package batch

import (
	"slices"
	"strings"

	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// maxEntrySize is the size of an entry's changes from which its events are no longer queued. It leaves a fifth of a transaction
// for what the rule writes later. Only thousands of copies reach it, and an entry that does not fit is refused.
const maxEntrySize = 2_000_000

// queueForWebhooks appends new audit events to the queues of the webhooks that select them. It counts those that find no room.
//
// A queue holds copies. A cursor into the audit log would not do: that log is sorted by the proposers' clocks, is pruned, and
// has everybody's events.
func queueForWebhooks(b *Batch, events []*state.AuditEvent) {
	if len(events) == 0 {
		return
	}
	for _, w := range *LoadOrZero[[]state.Webhook](b, record.AtWebhooks) {
		QueueFor(b, &w, events)
	}
}

// QueueFor appends the events that a webhook selects to its queue.
func QueueFor(b *Batch, w *state.Webhook, events []*state.AuditEvent) {
	selected := slices.DeleteFunc(slices.Clone(events), func(e *state.AuditEvent) bool {
		return !selectsEvent(w, e.Event) || !selectsOrganization(b, w, e.OrganizationID)
	})
	if len(selected) > 0 {
		enqueue(b, w.Name, selected)
	}
}

func enqueue(b *Batch, webhook string, events []*state.AuditEvent) {
	size := 0
	for key, value := range b.cmd {
		size += entrySize(key, value)
	}
	queue := LoadOrZero[state.WebhookQueue](b, record.Webhook.Key(webhook))
	for _, event := range events {
		shareKey := record.WebhookShareKey(webhook, event.OrganizationID)
		share := LoadOrZero[state.WebhookQueue](b, shareKey)
		if share.Pending() >= state.MaxWebhookQueue || size >= maxEntrySize {
			queue.Dropped++
			queue.DroppedAt = b.At.Time
			continue
		}
		queue.Queued++
		key := record.WebhookEventKey(webhook, queue.Queued)
		b.Store(key, event)
		share.Queued++
		b.Store(shareKey, share)
		size += entrySize(string(key), b.Get(key)) + entrySize(string(shareKey), b.Get(shareKey))
	}
	b.Store(record.Webhook.Key(webhook), queue)
}

func selectsEvent(w *state.Webhook, name string) bool {
	return slices.ContainsFunc(w.Events, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return name == pattern || open && strings.HasPrefix(name, prefix)
	})
}

func selectsOrganization(b *Batch, w *state.Webhook, id string) bool {
	switch {
	case slices.Contains(w.Organizations, state.AllOrganizations) && b.Level() >= state.Level10:
		return true
	case id == "":
		return false
	case len(w.Organizations) > 0:
		return slices.Contains(w.Organizations, id)
	}
	return LoadOrZero[state.Organization](b, record.Org.Key(id)).Seller
}
