package config

import (
	"fmt"
	"strings"
	"testing"

	"sluice/node/base/finding"
)

func TestSticky_SaysWhatShareMoves(t *testing.T) {
	t.Parallel()
	with := func(hosts string, sticky bool) *Config {
		list := "'http://" + strings.Join(strings.Split(hosts, ""), "', 'http://") + "'"
		text := fmt.Sprintf("[[routes]]\nname = 'mcp'\npath = '/mcp'\nupstreams = [%s]\nsticky = %t\nrules = [{ methods = ['*'] }]\n", list, sticky)
		return new(mustOverlay(t, Default(), text).Config)
	}
	for _, tt := range []struct {
		before, after string
		sticky        bool
		want          string
	}{
		{"ab", "abc", true, "33 %"}, {"abcd", "abc", true, "25 %"}, {"ab", "ac", true, "67 %"}, {"ab", "cd", true, "100 %"},
		{"ab", "ba", true, ""}, {"ab", "abc", false, ""},
	} {
		got := strings.Join(finding.Texts(with(tt.before, tt.sticky).stickyFindings(with(tt.after, tt.sticky))), "")
		if !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%+v: got %q", tt, got)
		}
	}
}
