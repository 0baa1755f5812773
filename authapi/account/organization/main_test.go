package organization_test

import (
	"testing"

	"sluice/authapi/apitest"
)

func TestMain(m *testing.M) { apitest.Main(m) }

type object = apitest.Object
