package organization_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/operator"
)

// TestAudit_OperatorsNotes reads the same events in every way, before and after their organization becomes a seller.
func TestAudit_OperatorsNotes(t *testing.T) {
	t.Parallel()
	const note = "suspected fraud"
	e, ctx := apitest.StartAccounts(t, nil), t.Context()
	p, by := e.Register(), operator.Operator{Name: "olga", Address: "10.0.0.9", UserAgent: "sluice/1"}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	auditor := func(environment string) apitest.Object {
		return e.KeyWith(p.Token, p.Org, apitest.Object{"environment": environment, "scopes": []string{"audit-logs:read"}})
	}
	readers := map[string]string{"owner": p.Token, "live key": apitest.SecretOf(auditor("live")), "test key": apitest.SecretOf(auditor("test"))}
	must(e.Server.Operator.RevokeKey(ctx, by, auditor("test")["id"].(string), note))
	must(e.Server.Operator.DisableOrganization(ctx, by, p.Org, false, note))
	must(e.Server.Operator.EnableOrganization(ctx, by, p.Org, note))

	wantShown := func(how, log string, whole bool) {
		t.Helper()
		for _, private := range []string{note, by.Address, by.UserAgent} {
			if strings.Contains(log, private) != whole {
				t.Errorf("%s: want %q in the log: %v\n%s", how, private, whole, log)
			}
		}
		// The operator's name stays, and so do the addresses of the organization's own acts.
		if !strings.Contains(log, by.Name) || !strings.Contains(log, `"ip":"127.0.0.1"`) {
			t.Errorf("%s: want the operator's name and the owner's address:\n%s", how, log)
		}
	}
	for _, seller := range []bool{false, true} {
		if seller {
			must(e.Server.Operator.SetSeller(ctx, by, p.Org, true, ""))
		}
		for name, credential := range readers {
			for _, format := range []string{"", "&format=ndjson"} {
				log := e.Send("GET", "/api/v1/audit-logs?organization_id="+p.Org+format, credential, nil).Body
				wantShown(fmt.Sprintf("%s%s, seller %v", name, format, seller), log, seller)
			}
		}
		wantShown("the operators' log", apitest.Encode(e.EveryEvent(map[string]string{"organization_id": p.Org})), true)
	}
}
