package routes_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/node/base/finding"
	"sluice/node/config/routes"
	"sluice/raftfsm/state"
)

const modelRoute = "[[routes]]\npath = '/v1'\nrules = [{ methods = ['POST'] }]\n"

func TestModelSettings_Live(t *testing.T) {
	t.Parallel()
	const upstream = "upstream = 'https://model.example'\n"
	headers := fmt.Sprintf("upstream_headers = %q\n", write(t, "# a comment\r\nauthorization: Bearer hidden\r\n"))
	cfg, err := load(write(t, minimal+modelRoute+upstream+headers+"credentials = ['query:key']"))
	if err != nil {
		t.Fatal(err)
	}
	var shown strings.Builder
	if err := cfg.Show(&shown); err != nil || strings.Contains(shown.String(), "hidden") {
		t.Errorf("the configuration shows the secret, or fails: %v", err)
	}
	if notes := finding.Texts(routes.Findings(cfg.Routes, nil)); !strings.Contains(fmt.Sprint(notes), "proxies log queries") {
		t.Errorf("no warning in %q", notes)
	}
	for more, want := range map[string]string{
		upstream + headers + "timeout = '10m'":                                    "",
		upstream + "errors = ''":                                                  "",
		"credentials = ['header:apikey']":                                         "",
		headers + "upstream = 'https://other.example'":                            "does not change live",
		headers + "upstreams = ['https://model.example', 'http://model.example']": "does not change live",
		upstream + headers + "preserve_host = true":                               "does not change live",
		upstream + fmt.Sprintf("upstream_headers = %q", write(t, "A: b")):         "does not change live",
		upstream + "errors = 'other'":                                             `errors: want "openai"`,
		upstream + "tag_field = '$.model'":                                        "tag_field: want names",
		upstream + "tag_header = 'a b'":                                           "tag_header: want a header",
		"tag_field = 'model'":                                                     "means nothing without upstream",
		"credentials = ['header:X_Request_Id']":                                   "means something else",
		"credentials = ['scheme:']":                                               `credentials[0]: want the first word of Authorization`,
		"credentials = ['scheme:Api Key']":                                        `as in "scheme:Token"`,
		"credentials = ['scheme:Basic']":                                          `write "basic"`,
		"credentials = ['Basic']":                                                 "did you mean basic?",
		"credentials = ['header:']":                                               "want a header's name",
		"credentials = ['query:a=b']":                                             "want a parameter's name",
	} {
		live, err := cfg.WithSettings("new.toml", modelRoute+more)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", more, err, want)
		} else if err == nil && live.Level() != state.Floor {
			t.Errorf("%q needs level %d, want the floor", more, live.Level())
		}
	}
}

func TestNotes_CancellingAChatLosesItsInput(t *testing.T) {
	t.Parallel()
	const usage, cancel = "include_usage = true\n", "cancel_on_disconnect = true\n"
	for more, want := range map[string]bool{usage: false, cancel: false, usage + cancel: true} {
		cfg, err := load(write(t, minimal+modelRoute+"upstream = 'https://model.example'\n"+more))
		if err != nil {
			t.Fatal(err)
		}
		if notes := finding.Texts(routes.Findings(cfg.Routes, nil)); strings.Contains(fmt.Sprint(notes), "pays nothing for the input") != want {
			t.Errorf("%q has the notes %q, want a warning: %v", more, notes, want)
		}
	}
}

func TestUpstreamHeaders_BadFile(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"": "has no header", "sk-hidden": "line 1", "Host: hidden": "means something else"} {
		_, err := load(write(t, minimal+modelRoute+fmt.Sprintf("upstream = 'https://model.example'\nupstream_headers = %q", write(t, text))))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: %v, want %q and no secret", text, err, want)
		}
	}
}

func TestSchemes_Load(t *testing.T) {
	t.Parallel()
	cfg, err := load(write(t, minimal))
	if err != nil {
		t.Fatal(err)
	}
	for _, list := range []string{"['basic']", "['scheme:Token', 'header:apikey']"} {
		live, err := cfg.WithSettings("new.toml", modelRoute+"credentials = "+list)
		if err != nil {
			t.Errorf("%s: %v", list, err)
		} else if live.Level() != state.Floor {
			t.Errorf("%s needs level %d, want the floor", list, live.Level())
		}
	}
}
