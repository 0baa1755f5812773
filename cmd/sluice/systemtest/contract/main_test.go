// Package contract holds the responses of real clusters to the OpenAPI document.
package contract

import (
	"os"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }
