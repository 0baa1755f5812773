package usage_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestPeriods_AnUnknownPolicyIsNoEmptyInvoice(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Limit.Policies = []authapi.Policy{apitest.PolicyBy("month", apitest.Monthly(9), authapi.ByOwner)}
	})
	u.Want(u.Get("/periods?policy=month"), 200, "")
	for _, name := range []string{"monthly", "api_key"} {
		u.Want(u.Get("/periods?policy="+name), 422, "invalid_input")
	}
}
