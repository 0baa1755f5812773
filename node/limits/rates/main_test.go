package rates_test

import (
	"testing"

	"sluice/node/base/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }
