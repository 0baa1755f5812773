//go:build full

package debt_test

import (
	"testing"

	"sluice/limiter/internal/sim"
)

func TestMain(m *testing.M) { sim.Main(m) }
