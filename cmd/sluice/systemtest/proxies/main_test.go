// Package proxies tests the shipped files for nginx, HAProxy, Caddy, Traefik and Envoy, and `sluice probe` in front of them.
package proxies

import (
	"os"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
