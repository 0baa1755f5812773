package config

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"sluice/authapi/effects"
)

// This file names the changed settings that the effects do not show. Those are samples, so their silence proves nothing.

// neutralFields decide neither access nor price. Any other field is named unless a row shows it, so that a new one cannot be forgotten.
var neutralFields = strings.Fields(`upstream upstreams sticky upstream_ca_file strip_prefix preserve_host connect_timeout timeout idle_timeout
	max_body_bytes max_answer_bytes max_requests retries max_fails eject_time websocket_idle_timeout max_websockets errors bypasses
	notify_at low_at original_name refresh_interval`)

var (
	// twinNumber follows the name of a route that shares it with an earlier one.
	twinNumber = regexp.MustCompile(`#\d+`)
	// fieldName is the beginning of the rest of a key, without an index or an explanation.
	fieldName = regexp.MustCompile(`^[^\[ ]*`)
)

// unseenFields returns the changed settings of access or price that no row shows. Those of an entry are named by their field.
func unseenFields(before, after *Config, rows []effects.Effect) (fields []string) {
	shown := map[string]bool{}
	for _, row := range rows {
		for _, key := range row.Shows {
			shown[key] = true
		}
	}
	changes, old, next := before.LiveChanges(after), before.entryKeys(), after.entryKeys()
	MarkDefaults(changes, before, after)
	for _, change := range changes {
		key, field := twinNumber.ReplaceAllString(change.Key, ""), change.Key
		isShown := shown[key]
		for i, char := range []byte(key) {
			if !strings.ContainsRune(".[ ", rune(char)) {
				continue
			}
			isShown = isShown || shown[key[:i]]
			if old[key[:i]] != "" || next[key[:i]] != "" {
				field = key[i+1:]
			}
		}
		field = fieldName.FindString(field)
		if !isShown && !change.Default && !slices.Contains(neutralFields, field) && !slices.Contains(fields, field) {
			fields = append(fields, field)
		}
	}
	return fields
}

// withUnseen adds the row that names such fields. It comes first in the text, right below the changed values.
func withUnseen(rows []effects.Effect, fields []string) []effects.Effect {
	text := fmt.Sprintf("The cards do not show the change of %s. Check its value above.", fields[0])
	if last := len(fields) - 1; last > 0 {
		text = fmt.Sprintf("The cards do not show the changes of %s and %s. Check their values above.", strings.Join(fields[:last], ", "), fields[last])
	}
	row := effects.Effect{Kind: effects.Changes, Text: text, Heading: text, Line: &effects.Line{}, Requests: []effects.Request{}, Callers: []effects.Caller{}}
	place := slices.IndexFunc(rows, func(e effects.Effect) bool { return e.Kind != effects.Opens && e.Kind != effects.Closes })
	if place < 0 {
		place = len(rows)
	}
	return slices.Insert(rows, place, row)
}
