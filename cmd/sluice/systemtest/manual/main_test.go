// Package manual runs the manual's examples.
package manual

import (
	"os"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
