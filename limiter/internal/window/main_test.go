//go:build full

package window_test

import (
	"testing"

	"sluice/limiter/internal/sim"
)

func TestMain(m *testing.M) { sim.Main(m) }
