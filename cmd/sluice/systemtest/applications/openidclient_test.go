package applications

import (
	"fmt"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestOpenIDClient_Long lets the library openid-client use the OAuth endpoints of `sluice dev`.
func TestOpenIDClient_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := harness.InstallPrograms(t, "testdata/oauth")
	issuer := issuertest.Start(t, issuertest.Okta)
	c := harness.StartCluster(t, harness.Options{Nodes: 2, Variables: []string{
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000", fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q }]`, issuer.Name, issuertest.Audience),
	}})
	a := harness.Register(t, c.URLs[0])
	key := func(limit int, scope string) harness.Object {
		k := a.NewKey(t, c.URLs[0], limit, scope)
		return harness.Object{"id": k.ID, "secret": k.Secret}
	}
	harness.RunNodeTests(t, script("client.test.js"), harness.Object{
		"nodes": c.URLs, "issuer": issuer.Name, "user": harness.Object{"token": a.Token, "refresh": a.Refresh},
		"backend": key(0, "*"), "reader": key(0, "events:read"), "leaked": key(0, "events:read"), "spent": key(1, "events:read"),
	})
}
