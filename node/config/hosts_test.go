package config

import (
	"strings"
	"testing"
)

func TestLoadConfig_HostsWithUnderscores(t *testing.T) {
	t.Parallel()
	_, err := Load(write(t, minimal), append(secretVariables(),
		"SLUICE_JOIN=tasks.shop_sluice:7100", "SLUICE_PEER__ADVERTISE=shop_sluice_1", "SLUICE_API_HOSTS=shop_sluice",
		`SLUICE_ROUTES=[{ name = "app", host = "shop_api", path = "/", upstream = "http://shop_app", rules = [{ methods = ["*"] }] }]`))
	if err != nil {
		t.Fatal(err)
	}
}

func TestAPI_HostsAreSpelledAsInRequests(t *testing.T) {
	t.Parallel()
	cfg, err := Load(write(t, minimal), append(secretVariables(), `SLUICE_API_HOSTS=["a.example", "fd00:0::1", "[fd00::2]"]`))
	if err != nil {
		t.Fatal(err)
	}
	api, err := cfg.API(&cfg)
	if got, want := strings.Join(api.APIHosts, " "), "a.example [fd00::1] [fd00::2]"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestNotes_PublicURLWithPath(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]bool{"https://a.example/auth": true, "https://a.example/": false} {
		cfg, err := Load(write(t, minimal), append(secretVariables(), "SLUICE_PUBLIC_URL="+url))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(strings.Join(cfg.Notes(), "\n"), "public_url has the path"); got != want {
			t.Errorf("%s gets a note: %v, want %v", url, got, want)
		}
	}
}
