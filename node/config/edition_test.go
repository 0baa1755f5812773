package config

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/docs/docstest"
)

func TestEdition_AsDocumented(t *testing.T) {
	t.Parallel()
	rows := ""
	for _, d := range editionDefaults {
		rows += docstest.Row("`"+d.setting+"`", d.without, d.with)
	}
	docstest.Check(t, "../../docs/operate/edition.md", "defaults", docstest.Table(rows, "left out", "without an edition", "2027"))
}

func TestEdition_ChangesOnlyWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	type values struct {
		Registration           string
		Restricted, Preflights bool
		SessionDays            int
	}
	open, closed := values{"open", false, true, 0}, values{"closed", true, false, 30}
	const written = "restrict_local_operators = false\ncors.forward_preflights = true\nauth.registration = \"open\"\nauth.max_session_age = \"0s\"\n"
	for name, tt := range map[string]struct {
		file    string
		environ []string
		live    string
		want    values
	}{
		"no edition":          {want: open},
		"in the file":         {file: "edition = 2027", want: closed},
		"in the environment":  {environ: []string{"SLUICE_EDITION=2027"}, want: closed},
		"turned off":          {file: "edition = 2027", environ: []string{"SLUICE_EDITION=0"}, want: open},
		"written values":      {file: "edition = 2027\n" + written, want: open},
		"a variable":          {file: "edition = 2027", environ: []string{"SLUICE_AUTH__REGISTRATION=open"}, want: values{"open", true, false, 30}},
		"a variable's table":  {file: "edition = 2027", environ: []string{`SLUICE_AUTH={ registration = "open" }`}, want: values{"open", true, false, 30}},
		"a live value":        {file: "edition = 2027", live: `auth.registration = "open"`, want: values{"open", true, false, 30}},
		"other live settings": {file: "edition = 2027", live: "limits.user.limit = 7", want: closed},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, problems, err := readConfig(write(t, tt.file), tt.environ)
			if err != nil || len(problems) > 0 {
				t.Fatal(err, problems)
			}
			c := mustOverlay(t, cfg, tt.live).Config
			got := values{c.Auth.Registration, c.RestrictLocalOperators, c.CORS.forwardsPreflights(), int(c.Auth.MaxSessionAge / day)}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestEdition_UnknownOrLiveIsAnError(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"edition = 2028", "edition = 27", "edition = -2027", `edition = "2027"`, "edition = true"} {
		_, err := Load(write(t, line), nil)
		if wrong := new(ConfigError); !errors.As(err, &wrong) || !strings.Contains(err.Error(), ":1:1: edition: ") {
			t.Errorf("%s: got %v, want an error at that line", line, err)
		}
	}
	if _, err := Default().WithSettings("s", "edition = 2027"); err == nil || !strings.Contains(err.Error(), "each node's configuration") {
		t.Errorf("as a live setting: got %v", err)
	}
}
