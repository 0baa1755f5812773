// Package applications tests real applications, their own clients and identity providers at a cluster.
package applications

import (
	"os"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
