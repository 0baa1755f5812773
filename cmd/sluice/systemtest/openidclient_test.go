package systemtest

import (
	"fmt"
	"testing"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/limiter/longtest"
)

// TestOpenIDClient_Long lets the library openid-client use the OAuth endpoints of `sluice dev`.
func TestOpenIDClient_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script := installPrograms(t, "testdata/oauth")
	issuer := issuertest.Start(t, issuertest.Okta)
	c := startCluster(t, options{nodes: 2, variables: []string{
		"SLUICE_LIMITS__ANONYMOUS__LIMIT=1000", fmt.Sprintf(`SLUICE_AUTH__ISSUERS=[{ issuer = %q, audience = %q }]`, issuer.Name, issuertest.Audience),
	}})
	a := register(t, c.urls[0])
	key := func(limit int, scope string) object {
		k := a.newKey(t, c.urls[0], limit, scope)
		return object{"id": k.id, "secret": k.secret}
	}
	runNodeTests(t, script("client.test.js"), object{
		"nodes": c.urls, "issuer": issuer.Name, "user": object{"token": a.token, "refresh": a.refresh},
		"backend": key(0, "*"), "reader": key(0, "events:read"), "leaked": key(0, "events:read"), "spent": key(1, "events:read"),
	})
}
