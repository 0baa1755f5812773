package operator_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/billing/owner"
	"sluice/authapi/billing/prepaid"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/limiter"
)

func TestDefaultOrg_IsNotStoredByRemovals(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	const id = operator.DefaultOrgID
	if done, err := e.Server.Operator.RevokeKeys(t.Context(), apitest.Operator, id, ""); err != nil || done.Revoked != 0 {
		t.Errorf("revoking all keys: %d revoked, %v; want 0 and no error", done.Revoked, err)
	}
	err := e.Server.Operator.DeleteOwner(t.Context(), apitest.Operator, id, "acme", "")
	if err == nil || !strings.Contains(err.Error(), "no such owner") {
		t.Errorf("deleting an owner: %v, want no such owner", err)
	}
	if stored, _ := e.Cluster.Organization(id); stored != nil {
		t.Errorf("%+v is stored, want a cluster that a restore takes for empty", stored)
	}
}

func TestDefaultOrg_TakesAnyFirstChange(t *testing.T) {
	t.Parallel()
	const id = operator.DefaultOrgID
	by := apitest.Operator
	imports := func(e *apitest.API, line object) error {
		if report := e.Import(line); report.Failed > 0 || report.LeftOut > 0 {
			return fmt.Errorf("the line was not taken: %+v", report)
		}
		return nil
	}
	for name, change := range map[string]func(*apitest.API) error{
		"plan": func(e *apitest.API) error {
			_, err := e.Server.Operator.SetPlan(t.Context(), by, id, "pro")
			return err
		},
		"name": func(e *apitest.API) error {
			_, err := e.Server.Operator.RenameOrganization(t.Context(), by, id, "Acme", "")
			return err
		},
		"member": func(e *apitest.API) error {
			_, err := e.Server.Operator.AddMember(t.Context(), by, id, e.Register().Name, "admin", "")
			return err
		},
		"terms": func(e *apitest.API) error {
			_, err := e.Server.Operator.SetSeller(t.Context(), by, id, false, "")
			return err
		},
		"owner": func(e *apitest.API) error {
			_, err := e.Server.Operator.UpdateOwner(t.Context(), by, id, "acme", &owner.Fields{Plan: json.RawMessage(`"pro"`)}, "")
			return err
		},
		"balance": func(e *apitest.API) error {
			balance := prepaid.NewBalance{OrganizationID: id, Policy: "credits", Subject: prepaid.Subject{Owner: new("acme")}}
			_, err := e.Server.Balances.Create(t.Context(), by, &balance, "")
			return err
		},
		"imported key": func(e *apitest.API) error {
			return imports(e, object{"type": "api_key", "organization_id": id, "name": "old", "key": "the-first-old-key"})
		},
		"imported owner": func(e *apitest.API) error {
			return imports(e, object{"type": "owner", "organization_id": id, "owner": "acme", "plan": "pro"})
		},
		"imported terms": func(e *apitest.API) error {
			return imports(e, object{"type": "organization", "id": id, "overrides": []object{{"policy": "api_key", "limit": 5}}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := apitest.StartAccounts(t, func(c *authapi.Config) {
				c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(1e6)}
				c.Limit.Policies = []policy.Policy{apitest.Balance("credits", policy.ByOwner)}
			})
			if err := change(e); err != nil {
				t.Fatal(err)
			}
			if stored, err := e.Cluster.Organization(id); stored == nil {
				t.Errorf("the default organization is not stored: %v", err)
			}
			if listed := collect(t, e.Server.Operator.ListOrganizations, map[string]string{"search": id}); len(listed) != 1 {
				t.Errorf("the default organization is listed %d times, want once", len(listed))
			}
		})
	}
}
