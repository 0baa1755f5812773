// Package upgrade tests what earlier releases stored, exported and documented, and upgrades from the previous one.
package upgrade

import (
	"os"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
