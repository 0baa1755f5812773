package rotation_test

import (
	"testing"

	"sluice/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }
