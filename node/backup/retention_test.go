package backup

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// A backup is written as its node's id and its hour. This node is b, was a before, and has written its last backup at hour 100.
func TestRetention(t *testing.T) {
	t.Parallel()
	hour := func(n int) time.Time { return time.Unix(int64(n)*3600, 0) }
	for name, test := range map[string]struct{ members, stored, want string }{
		"former ids count":                   {"b", "a:60 a:70 a:80 a:90 b:100", "a:60 a:70"},
		"restarts push out no history":       {"b", "a:80 a:90 a:98 a:99 b:100", "a:98 a:99"},
		"the schedule goes on after them":    {"b", "a:70 a:80 b:90 b:100", "a:70"},
		"the clock was ahead":                {"b", "a:80 a:90 b:100 a:200", "a:200"},
		"a member that is down":              {"b c", "c:1 c:2 b:80 b:90 b:100", ""},
		"a node that is restarting":          {"b", "c:55 c:65 c:75 b:80 b:90 b:100", ""},
		"a node that was replaced":           {"b", "c:55 c:65 b:80 b:90 b:100", "c:55 c:65"},
		"too few backups to take its place":  {"b", "c:1 c:2 b:90 b:100", ""},
		"this node knows of no other member": {"", "c:1 c:2 b:80 b:90 b:100", ""},
	} {
		var backups []storedBackup
		for text := range strings.FieldsSeq(test.stored) {
			node, at, _ := strings.Cut(text, ":")
			n, _ := strconv.Atoi(at)
			backups = append(backups, storedBackup{name: text, node: node, at: hour(n)})
		}
		r := retention{keep: 3, interval: 10 * time.Hour, last: hour(100), own: []string{"a", "b"}, members: strings.Fields(test.members)}
		var removed []string
		for _, b := range slices.Concat(r.surplus(backups), r.abandoned(backups)) {
			removed = append(removed, b.name)
		}
		slices.Sort(removed)
		if got := strings.Join(removed, " "); got != test.want {
			t.Errorf("%s: %q are removed, want %q", name, got, test.want)
		}
	}
}
