package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestConfig_Webhooks(t *testing.T) {
	t.Parallel()
	text := minimal + fmt.Sprintf("\n[[webhooks]]\nurl = 'https://a.example/?code=hush'\nevents = ['*']\nsecret_file = %q\n", write(t, "whsec_"+strings.Repeat("a", 32)))
	cfg, err := Load(write(t, text), secretVariables())
	if err != nil {
		t.Fatal(err)
	}
	var shown strings.Builder
	if err := cfg.Show(&shown); err != nil || strings.Contains(shown.String(), "hush") || !strings.HasSuffix(cfg.Webhooks[0].URL, "hush") {
		t.Errorf("Show must mask the query, and leave %s unchanged: %v", cfg.Webhooks[0].URL, err)
	}
	for event, known := range map[string]bool{"*": true, "quota.*": true, "quota.reached": true, "quota.reach": false, "quotas.*": false} {
		cfg.Webhooks[0].Events = []string{event}
		if notes := strings.Join(cfg.Notes(), "\n"); strings.Contains(notes, "webhooks[0].events") == known {
			t.Errorf("the event %s: the notes are %q", event, notes)
		}
	}
	for _, c := range []struct {
		event, organization string
		noted               bool
	}{
		{"user.deleted", "", true}, {"session.*", "", true}, {"token.*", "", true}, {"member.added", "", false}, {"user.*", "*", false},
		{"user.*", "org_a", false}, {"cluster.*", "", true}, {"block.added", "org_a", true}, {"cluster.*", "*", false},
	} {
		cfg.Webhooks[0].Events, cfg.Webhooks[0].Organizations = []string{c.event}, strings.Fields(c.organization)
		if notes := strings.Join(cfg.Notes(), "\n"); strings.Contains(notes, `organizations = ["*"]`) != c.noted {
			t.Errorf("%+v: the notes are %q", c, notes)
		}
	}
	for list, valid := range map[string]bool{"['*']": true, "['*', 'acme']": false} {
		if _, err := Load(write(t, text+"organizations = "+list+"\n"), secretVariables()); (err == nil) != valid {
			t.Errorf("organizations = %s: got %v", list, err)
		}
	}
	_, err = Load(write(t, text+"organizations = ['acme']\n"), secretVariables())
	if err == nil || !strings.Contains(err.Error(), "webhooks[0].organizations[0]") {
		t.Errorf("a name in place of an id: got %v", err)
	}
}
