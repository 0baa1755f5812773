package routes_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

func TestAccess_Settings(t *testing.T) {
	t.Parallel()
	provider := fmt.Sprintf("upstream = 'https://model.example'\nupstream_headers = %q\n", write(t, "X-Key: hidden"))
	cfg, err := load(write(t, minimal+modelRoute+provider))
	if err != nil {
		t.Fatal(err)
	}
	for more, want := range map[string]string{
		provider + "forward_token = true":                             "forward_token: cannot be used with",
		"allowed_networks = []":                                       "allowed_networks: is empty",
		"allowed_networks = ['office']":                               "allowed_networks[0]: want an address or a network",
		"allowed_networks = ['::1', '10.0.0.1/8']":                    "allowed_networks[1]: has 10.0.0.1/8: write 10.0.0.0/8",
		"allowed_networks = '10.0.0.0/8'":                             "want a list",
		"allowed_networks = [" + strings.Repeat("'::1',", 1001) + "]": "may have 1000",
	} {
		if _, err := cfg.WithSettings("new.toml", modelRoute+more); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80q: got %v, want %q", more, err, want)
		}
	}
	for _, more := range []string{"forward_token = true", "allowed_networks = ['192.0.2.1', '::ffff:10.0.0.0/104']"} {
		live, err := cfg.WithSettings("new.toml", modelRoute+more)
		if err != nil || live.Level() != state.Floor {
			t.Errorf("%q: got level %d and %v, want the floor", more, live.Level(), err)
		}
	}
}
