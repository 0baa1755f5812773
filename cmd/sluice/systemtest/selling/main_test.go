// Package selling tests quotas, prices, credits and bills at real clusters.
package selling

import (
	"os"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
