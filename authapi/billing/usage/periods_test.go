package usage_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
)

func TestPeriods_AnUnknownPolicyIsNoEmptyInvoice(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		cfg.Limit.Policies = []policy.Policy{apitest.PolicyBy("month", apitest.Monthly(9), policy.ByOwner)}
	})
	u.Want(u.Get("/periods?policy=monthly"), 422, "invalid_input")
	for _, name := range []string{"month", "api_key"} {
		u.Want(u.Get("/periods?policy="+name), 200, "")
	}
}
