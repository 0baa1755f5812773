package edge_test

import (
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

func TestGateway_OwnCallOnAnotherHostNamesAPIHosts(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, http.NotFound, func(c *authapi.Config, r *route.Route) {
		c.APIHosts = []string{"auth.example"}
		r.PathPrefix = "/"
	})
	for path, want := range map[string]bool{"/api/v1/auth/login": true, "/oauth2/token": true, "/orders": false} {
		a, err := e.Raw(rawRequest("POST", path, "Content-Length", "0"))
		if err != nil {
			t.Fatal(err)
		}
		e.Want(a, 401, "authentication_required")
		if got := strings.Contains(a.Body, "api_hosts"); got != want {
			t.Errorf("%s names api_hosts: %v, want %v: %s", path, got, want, a.Body)
		}
	}
}
