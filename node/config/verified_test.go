package config

import (
	"slices"
	"strings"
	"testing"
)

func TestRequireVerifiedEmail_FollowsMail(t *testing.T) {
	t.Parallel()
	const mail, variable = mailServer + mailPublicURL, "SLUICE_AUTH__REQUIRE_VERIFIED_EMAIL="
	for _, tt := range []struct {
		text           string
		environ        []string
		required, note bool
	}{
		{"", nil, false, false},
		{mail, nil, true, false},
		{mail + "auth.require_verified_email = false\n", nil, false, false},
		{mail, []string{variable + "false"}, false, false},
		{mail, []string{"SLUICE_MAIL__URL="}, false, false},
		{mailPublicURL, []string{"SLUICE_MAIL__URL=smtp://127.0.0.1:25", "SLUICE_MAIL__FROM=a@example.com"}, true, false},
		{"", []string{variable + "true"}, true, true},
	} {
		cfg, err := Load(write(t, minimal+tt.text), append(secretVariables(), tt.environ...))
		if err != nil {
			t.Fatalf("%q, %q: %v", tt.text, tt.environ, err)
		}
		note := slices.ContainsFunc(cfg.Notes(), func(note string) bool { return strings.Contains(note, "--verified") })
		if got := cfg.Auth.api().RequireVerifiedEmail; got != tt.required || note != tt.note {
			t.Errorf("%q, %q: required = %t and noted = %t, want %t and %t", tt.text, tt.environ, got, note, tt.required, tt.note)
		}
	}
}
