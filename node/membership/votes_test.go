package membership

import (
	"strings"
	"testing"
)

// A word describes one member. It begins with V for a voter, S for a standby or N for another non-voter. Then come x for silent,
// u for unhealthy, s for stopping, ! for due and + for stable.
func TestNextChange(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ name, members, want string }{
		{"one of three stops", "V V Vs!", "VVV"},
		{"one of three is silent", "V V Vx!", "VVV"},
		{"one of four stops", "V V V Vs!", "VVV-"},
		{"silent only briefly", "V V V Vx", "VVVV"},
		{"a full disk does not count", "V V Vu Vs!", "VVVV"},
		{"three of six stop", "Vs! Vs! Vs! V V V", "---VVV"},
		{"two of four stop", "Vs! Vs! V V", "-VVV"},
		{"one of four stops, and one is dead", "Vs! Vx! V V", "V-VV"},
		{"all stop", "Vs! Vs! Vs! Vs! Vs!", "VVVVV"},
		{"all but one stop", "Vs! Vs! Vs! Vs! V", "VVVVV"},
		{"all voters stop, and standbys are new", "Vs! Vs! Vs! S S S", "---VVV"},
		{"a standby replaces a dead voter", "V V Vx! S", "VV-V"},
		{"a withheld vote", "V V Vs! N+", "VVV-"},
		{"a standby waits until it is stable", "V V V S S+", "VVV-V"},
		{"only healthy standbys", "V V Vx! Su+ Ss+ Sx", "VVV---"},
		{"seven vote", "V V V V V V V S+", "VVVVVVV-"},
		{"one of seven stops", "V V V V V V Vs! S+", "VVVVVV-V"},
		{"all of seven stop", "Vs! Vs! Vs! Vs! Vs! Vs! Vs! S S S", "-------VVV"},
	} {
		var health clusterHealth
		for word := range strings.FieldsSeq(test.members) {
			m := memberHealth{condition: healthy, standby: word[0] == 'S', due: strings.Contains(word, "!"), stable: strings.Contains(word, "+")}
			m.Voter = word[0] == 'V'
			for letter, c := range map[string]condition{"x": silent, "u": unhealthy, "s": stopping} {
				if strings.Contains(word, letter) {
					m.condition = c
				}
			}
			health = append(health, m)
		}
		for range 2 * len(health) {
			if m := health.nextChange(3); m != nil {
				m.Voter = !m.Voter
			}
		}
		got := ""
		for _, m := range health {
			got += map[bool]string{true: "V", false: "-"}[m.Voter]
		}
		if got != test.want || health.nextChange(3) != nil {
			t.Errorf("%s: %s becomes %s, want %s and no further change", test.name, test.members, got, test.want)
		}
	}
}
