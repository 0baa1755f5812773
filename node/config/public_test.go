package config

import (
	"strings"
	"testing"
)

func TestNotes_OpenDoor(t *testing.T) {
	t.Parallel()
	const writable = "may write to routes[0] (/orders)"
	const issuer = "[[auth.issuers]]\nissuer = 'https://a.example/'\naudience = 'api'"
	for _, tt := range []struct{ rule, more, want string }{
		{`methods = ["*"], scopes = ["events:write"]`, "", writable},
		{`methods = ["GET", "DELETE"], plans = ["pro", "none"]`, "", writable},
		{`methods = ["*"], plans = ["pro"]`, "", ""},
		{`methods = ["GET", "HEAD"]`, "", "may read routes[0] (/orders)"},
		{`methods = ["GET"], scopes = ["orders:read"]`, "", "may read routes[0] (/orders)"},
		{`methods = ["POST"], anonymous = true`, "", ""},
		{`methods = ["*"]`, "[auth]\nregistration = \"closed\"", ""},
		{`methods = ["GET"]`, "[limits.key_ceiling]\nexempt_environments = [\"test\"]", "a key with any limit"},
		{`methods = ["GET"]`, issuer, "alongside auth.issuers"},
		{`methods = ["GET"], scopes = ["orders:read"] }, { methods = ["*"], scopes = ["orders:write"]`, issuer, ""},
		{`methods = ["GET"] }, { methods = ["*"], scopes = ["orders:write"]`, issuer, "alongside auth.issuers"},
		{`methods = ["*"], scopes = ["events:write", "Orders.Write"]`, issuer, ""},
		{`methods = ["*"], plans = ["pro"]`, issuer, ""},
		{`methods = ["*"], scopes = ["*"]`, issuer, writable},
		{`methods = ["*"], scopes = ["orders:write"]`, "[scopes]\nresources = ['orders']\n" + issuer, writable},
		{`methods = ["GET"]`, "[auth]\nregistration = 'closed'\n" + issuer, ""},
	} {
		variables := append(secretVariables(), "SLUICE_SCOPES__SELF_SERVICE=*")
		if !strings.Contains(tt.more, "closed") {
			variables = append(variables, "SLUICE_AUTH__REGISTRATION=open")
		}
		cfg, err := Load(write(t, minimal+"[plans.pro]\nlimit = 7\n[[routes]]\npath = \"/orders\"\nrules = [{ "+tt.rule+" }]\n"+tt.more), variables)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(cfg.Notes(), "\n"); !strings.Contains(got, tt.want) || strings.Contains(got, "docs/operate/checklist.md") != (tt.want != "") {
			t.Errorf("%s %s: got %q, want %q", tt.rule, tt.more, got, tt.want)
		}
		if got := strings.Join(new(Config).DoorNotes(&cfg), "\n"); !strings.Contains(got, tt.want) || len(cfg.DoorNotes(&cfg)) > 0 {
			t.Errorf("%s %s: a change to it has the notes %q, want %q once", tt.rule, tt.more, got, tt.want)
		}
	}
}
