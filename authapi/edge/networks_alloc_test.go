//go:build !race

package edge_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/policy/route"
)

func TestRouteAccess_AllocatesNothing(t *testing.T) {
	i := issuertest.Start(t, issuertest.Okta)
	own := hotRequests(t, func(c *authapi.Config) {
		apitest.TrustIssuer(c, i)
		c.TrustedProxies = oneNetwork("0.0.0.0/0")
		c.Routes = append(c.Routes, route.Route{Name: "office", PathPrefix: "/office", ForwardToken: true, AllowedNetworks: oneNetwork("2001:db8::/32")})
	})["jwt"]
	token := i.Token(nil)
	h := apitest.NewHot(t, own.Handler, "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+token+
		"\r\nX-Forwarded-Method: GET\r\nX-Forwarded-Host: a\r\nX-Forwarded-Uri: /office\r\nX-Forwarded-For: 2001:db8::1\r\n\r\n")
	h.Run()
	wantPart(t, "the response", h.Ctx.Response.String(), token)
	wantNoAllocations(t, "a forwarded token", h)
}
