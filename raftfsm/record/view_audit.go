package record

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"sluice/raftfsm/state"
)

// AuditScan is how many events one call of Audit looks at, at some 3 µs each: a filter that selects few out of a million
// takes many short calls rather than one long one.
const AuditScan = 20_000

// Audit lists events that are older than the event id `before` ("" for all), newest first. If that event was pruned, the list
// is empty, because the oldest events go first. next is the `before` of the next page, or "" at the end.
//
// The cost depends on the events examined. Only the filter's organization and times reduce them. After AuditScan events the
// page is cut short.
func (v *View) Audit(filter state.AuditFilter, before string, limit int) (events []state.AuditEvent, next string, err error) {
	if limit <= 0 {
		return nil, "", nil
	}
	prefix := Audit.Prefix()
	if filter.OrganizationID != "" {
		prefix = OrgAudit.Pair(filter.OrganizationID, "")
	}
	err = v.read(func(r Reading) error {
		// Everything at or above top is left out. Times are below 1<<63, so 0xFF is above all of them.
		top := append(bytes.Clone(prefix), 0xFF)
		if filter.Until > 0 {
			top = AppendTime(bytes.Clone(prefix), filter.Until)
		}
		if before != "" {
			at, err := r.Get(AuditTime.Key(before))
			if err != nil || at == nil {
				return err
			}
			cursor := append(append(bytes.Clone(prefix), at...), before...)
			if bytes.Compare(cursor, top) < 0 {
				top = cursor
			}
		}
		id := "" // of the event looked at last
		looked := 0
		return r.Descend(prefix, top, func(key, _ []byte) (bool, error) {
			rest := key[len(prefix):]
			if len(rest) < 8 {
				return false, fmt.Errorf("audit index is garbled: %x", key)
			}
			at := TimeOf(rest)
			if at < filter.Since {
				return false, nil
			}
			if looked++; looked > AuditScan {
				next = id
				return false, nil
			}
			id = string(rest[8:])
			event, err := find[state.AuditEvent](r, Audit.Timed(at, id))
			wanted := err == nil && event != nil && selected(filter, event)
			if wanted && filter.About != "" {
				wanted, err = isAbout(r, event, filter.About)
			}
			switch {
			case err != nil:
				return false, err
			case !wanted:
			case len(events) == limit:
				next = events[limit-1].ID
				return false, nil
			default:
				events = append(events, *event)
			}
			return true, nil
		})
	})
	return events, next, err
}

// isAbout reports whether an event matches state.AuditFilter.About.
func isAbout(r Reader, event *state.AuditEvent, id string) (bool, error) {
	if event.ActorID == id || event.SubjectID == id || slices.Contains(event.Detail, state.Pair{Name: "owner", Value: id}) {
		return true, nil
	}
	if !strings.HasPrefix(event.SubjectID, "key_") {
		return false, nil
	}
	key, err := find[state.APIKey](r, APIKey.Key(event.SubjectID))
	return key != nil && key.Owner == id, err
}

func selected(filter state.AuditFilter, event *state.AuditEvent) bool {
	if filter.ActorID != "" && event.ActorID != filter.ActorID ||
		filter.SubjectID != "" && event.SubjectID != filter.SubjectID ||
		filter.RequestID != "" && event.RequestID != filter.RequestID ||
		filter.Result != "" && event.Result != filter.Result {
		return false
	}
	if group, ok := strings.CutSuffix(filter.Event, "*"); ok && strings.HasSuffix(group, ".") {
		return strings.HasPrefix(event.Event, group)
	}
	return filter.Event == "" || event.Event == filter.Event
}
