package authapi_test

import (
	"fmt"
	"testing"
)

// Audit logs that some organizations read slowly keep nobody else from reading theirs.
func TestAuditExport_EachOrganizationHasAPlace(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	for i := range 16 {
		for j := range 2 {
			end, ok := e.srv.BeginExport(fmt.Sprint("org_", i))
			if !ok {
				t.Fatalf("organization %d, export %d: no place", i, j)
			}
			defer end()
		}
	}
	p := e.register()
	lines(t, e.send("GET", "/api/v1/audit-logs?format=ndjson", p.token, nil))
}
