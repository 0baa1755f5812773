package usage_test

import (
	"net/http"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

func TestRoutes_GoBeforeAGatewayRoute(t *testing.T) {
	t.Parallel()
	u := apitest.StartMetered(t, func(cfg *authapi.Config) {
		up := apitest.RawUpstream(t, "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
		cfg.Routes = []route.Route{{Name: "app", PathPrefix: "/", Upstream: up}}
	})
	key, report := u.CreateKey(u.Ada.Token, u.Ada.Org, "*")["key"].(string), apitest.OrganizationsPath+u.Ada.Org+"/usage"
	for path, status := range map[string]int{report: 200, report + "/periods?unknown=1": 422, "/api/v1/auth/usage": 200} {
		// Send would compare the upstream's answer with the OpenAPI document.
		req, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+u.Addr+path, nil)
		req.Header.Set("X-API-Key", key)
		resp, err := u.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != status {
			t.Errorf("%s: got %d, want %d", path, resp.StatusCode, status)
		}
	}
}
