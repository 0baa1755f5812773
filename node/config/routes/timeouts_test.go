package routes_test

import (
	"os"
	"regexp"
	"testing"
	"time"

	"sluice/node/config/routes"
)

// TimeoutNotes is silent up to ShippedTimeout, so every shipped file must wait longer.
func TestShippedTimeout(t *testing.T) {
	t.Parallel()
	for file, setting := range map[string]string{
		"deploy/haproxy-tcp.cfg":        "timeout server ",
		"deploy/haproxy.cfg":            "timeout server ",
		"deploy/nginx.conf":             "proxy_read_timeout ",
		"deploy/systemd/sluice.service": "TimeoutStopSec=",
		"docs/start/cluster.md":         "timeout server ",
	} {
		text, err := os.ReadFile("../../../" + file)
		found := regexp.MustCompile(setting + `(\d+[ms])`).FindSubmatch(text)
		if found == nil {
			t.Fatalf("%s has no %q: %v", file, setting, err)
		}
		want := routes.ShippedTimeout + time.Minute
		if got, _ := time.ParseDuration(string(found[1])); got < want {
			t.Errorf("%s has %s, want at least %v", file, found[0], want)
		}
	}
}
