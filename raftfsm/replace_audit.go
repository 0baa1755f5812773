package raftfsm

import (
	"bytes"
	"maps"
	"slices"

	"sluice/raftfsm/batch"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// auditedWriter adds an audit event to the records of a snapshot, as state.AppendAudit would add it to the restored state. It holds
// the webhooks' records back, because the event changes their queues. All other records of the event sort after those.
type auditedWriter struct {
	*snapshotWriter
	own   stored            // the cluster's state
	event *state.AuditEvent // nil once it is among the held records
	held  map[string][]byte // the records that are not written yet
	keys  []string          // those of held, in order; set with the event
}

// record writes one record.
func (w *auditedWriter) record(key, value []byte) error {
	if w.event != nil && record.KindOf(key) == record.Webhook {
		w.held[string(key)] = bytes.Clone(value)
		return nil
	}
	if w.event != nil && record.KindOf(key) > record.Webhook {
		if err := w.addEvent(); err != nil {
			return err
		}
	}
	// The records of the schema and the secrets sort after the event's, so none is left at the end.
	for ; len(w.keys) > 0 && w.keys[0] < string(key); w.keys = w.keys[1:] {
		if err := w.snapshotWriter.record([]byte(w.keys[0]), w.held[w.keys[0]]); err != nil {
			return err
		}
	}
	return w.snapshotWriter.record(key, value)
}

func (w *auditedWriter) addEvent() error {
	b := batch.NewBatch(withWebhooks{w.own, w.held}, new(batch.Requests))
	b.At.Time = w.event.At
	batch.Audit(b, []state.AuditEvent{*w.event})
	maps.Insert(w.held, b.Edits())
	w.event, w.keys = nil, slices.Sorted(maps.Keys(w.held))
	return b.Err()
}

// withWebhooks is a state with other records of webhooks.
type withWebhooks struct {
	stored
	webhooks map[string][]byte
}

func (r withWebhooks) Get(key []byte) ([]byte, error) {
	if record.KindOf(key) == record.Webhook {
		return r.webhooks[string(key)], nil
	}
	return r.stored.Get(key)
}
