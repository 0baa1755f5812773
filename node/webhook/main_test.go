package webhook_test

import (
	"testing"

	"sluice/node/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }
