package record

import (
	"encoding/binary"

	"sluice/raftfsm/state"
)

// AtWebhooks is the key of the list of all webhooks. Callers must not change it.
var AtWebhooks = Webhook.Prefix()

// WebhookEventKey returns the key of an event in a webhook's queue.
func WebhookEventKey(name string, number uint64) []byte {
	return binary.BigEndian.AppendUint64(WebhookEvent.Pair(name, ""), number)
}

// WebhookShareKey returns the key of the [state.WebhookQueue] that counts one organization's events in a webhook's queue. The record
// exists only while some are pending.
func WebhookShareKey(name, organization string) []byte { return Webhook.Pair(name, organization) }

// Webhooks lists the webhooks for which events are queued.
func (v *View) Webhooks() ([]state.Webhook, error) {
	list, err := one[[]state.Webhook](v, AtWebhooks)
	if list == nil {
		return nil, err
	}
	return *list, nil
}

// WebhookQueue returns a webhook's cursor and its first pending event, or nil. The name must not be empty.
func (v *View) WebhookQueue(name string) (queue state.WebhookQueue, first *state.AuditEvent, err error) {
	err = v.read(func(r Reading) error {
		if _, err := r.Decode(Webhook.Key(name), &queue); err != nil || queue.Pending() == 0 {
			return err
		}
		first, err = find[state.AuditEvent](r, WebhookEventKey(name, queue.Done+1))
		return err
	})
	return queue, first, err
}

// HasWebhookQueues reports whether any of the webhooks has ever had an event.
func HasWebhookQueues(r Reader) (found bool, err error) {
	err = each(r, Webhook.Prefix(), AtWebhooks, func(string) (bool, error) {
		found = true
		return false, nil
	})
	return found, err
}

func checkWebhook(key, value []byte) error {
	if len(key) == len(AtWebhooks) {
		return state.Unmarshal(value, new([]state.Webhook))
	}
	return state.Unmarshal(value, new(state.WebhookQueue))
}
