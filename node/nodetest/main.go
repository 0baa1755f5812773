package nodetest

import (
	"testing"

	"sluice/node/base/leaktest"
)

// Main calls [leaktest.Main].
func Main(m *testing.M) { leaktest.Main(m) }
