package nodetest

import (
	"testing"

	"sluice/node/leaktest"
)

// Main calls [leaktest.Main].
func Main(m *testing.M) { leaktest.Main(m) }
