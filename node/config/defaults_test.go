package config

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestDefaults_AreClosedWhateverTheEditionIs(t *testing.T) {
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
		"no edition":          {want: closed},
		"in the file":         {file: "edition = 2027", want: closed},
		"in the environment":  {environ: []string{"SLUICE_EDITION=2027"}, want: closed},
		"turned off":          {file: "edition = 2027", environ: []string{"SLUICE_EDITION=0"}, want: closed},
		"written values":      {file: written, want: open},
		"a variable":          {environ: []string{"SLUICE_AUTH__REGISTRATION=open"}, want: values{"open", true, false, 30}},
		"a variable's table":  {environ: []string{`SLUICE_AUTH={ registration = "open" }`}, want: values{"open", true, false, 30}},
		"a live value":        {live: `auth.registration = "open"`, want: values{"open", true, false, 30}},
		"other live settings": {live: "limits.user.limit = 7", want: closed},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, problems, err := readConfig(write(t, tt.file), tt.environ)
			if err != nil || len(problems) > 0 {
				t.Fatal(err, problems)
			}
			c := mustOverlay(t, cfg, tt.live).Config
			got := values{c.Auth.Registration, c.RestrictLocalOperators, c.CORS.ForwardPreflights, int(c.Auth.MaxSessionAge / day)}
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

// The cures of the notes open exactly what OpenValues then names.
func TestUpgradeNotes_NameWhatIsLeftOut(t *testing.T) {
	t.Parallel()
	const anonymous = "[[routes]]\npath = '/open'\ncredentials = []\nrules = [{ methods = ['*'], anonymous = true }]\n"
	plain := loadText(t, wideChat+anonymous)
	notes := strings.Join(UpgradeNotes(&plain), "\n")
	for _, want := range []string{`auth.registration becomes "closed"`, "scopes.self_service becomes []", "(/open) has credentials = []", "routes.v1.include_usage"} {
		if !strings.Contains(notes, want) {
			t.Errorf("want %q in\n%s", want, notes)
		}
	}
	if open := OpenValues(&plain); open != nil {
		t.Errorf("the defaults have the open values %q", open)
	}
	var cures []string
	for _, found := range regexp.MustCompile(`as it is, write (.*)`).FindAllStringSubmatch(notes, -1) {
		cures = append(cures, found[1])
	}
	cured := loadText(t, "scopes.self_service = []\n"+strings.Join(cures, "\n"))
	if diff := cmp.Diff(cures, OpenValues(&cured)); diff != "" || len(cures) < 4 {
		t.Errorf("the cures are %q (-cures +open values):\n%s", cures, diff)
	}
	if left := UpgradeNotes(&cured); left != nil {
		t.Errorf("after the cures, got %q", left)
	}
}

func TestProxyProtocol_OnlyAWrittenFalseTrustsHeadersUnderACME(t *testing.T) {
	t.Parallel()
	const acme = "http.acme.domains = ['api.example.com']\n"
	for text, want := range map[string]struct{ passesTCP, open bool }{
		"": {}, "http.proxy_protocol = false": {}, "http.proxy_protocol = true": {},
		acme: {passesTCP: true}, acme + "http.proxy_protocol = true": {passesTCP: true}, acme + "http.proxy_protocol = false": {open: true},
	} {
		file := loadText(t, text)
		var shown strings.Builder
		err := file.Show(&shown)
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []Config{file, loadText(t, shown.String())} {
			api, err := c.API(&c)
			if err != nil || api.PassesTCP != want.passesTCP || (OpenValues(&c) != nil) != want.open {
				t.Errorf("%q: got %t, the open values %q and %v; want %+v", text, api.PassesTCP, OpenValues(&c), err, want)
			}
		}
	}
}
