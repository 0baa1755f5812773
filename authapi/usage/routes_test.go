package usage_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestRoutes_AGatewayRouteGoesBeforeThePeriods(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		up := apitest.RawUpstream(t, "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
		cfg.Routes = []authapi.Route{{Name: "app", PathPrefix: "/", Upstream: up}}
	})
	key, report := u.CreateKey(u.Ada.Token, u.Ada.Org, "*")["key"].(string), apitest.OrganizationsPath+u.Ada.Org+"/usage"
	for path, status := range map[string]int{report: 200, report + "/periods": 202, "/api/v1/auth/usage": 200} {
		if a := u.Send("GET", path, key, nil); a.Status != status {
			t.Errorf("%s: got %d, want %d", path, a.Status, status)
		}
	}
}
