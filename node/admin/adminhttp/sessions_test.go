package adminhttp

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"sluice/node/admin/consolesession"
	"sluice/node/adminapi"
	"sluice/node/config/trust"
)

func TestSession_ThroughAPublishedPort(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		inContainer        bool
		host, forwardedFor string
		want               adminapi.Role
	}{
		{true, "127.0.0.1:7102", "", adminapi.Operate},
		{true, "localhost:9000", "", adminapi.Operate},
		{true, "[::1]:7102", "", adminapi.Operate},
		{true, "192.0.2.7:7102", "", adminapi.Open},
		{true, "localhost.example", "", adminapi.Open},
		{true, "localhost:7102", "192.0.2.9", adminapi.Open},
		{false, "localhost:7102", "", adminapi.Open},
	} {
		access := accessOf(t, trust.DefaultAdmin())
		access.InContainer = tt.inContainer
		r := httptest.NewRequest(http.MethodGet, "http://"+tt.host+"/v1/users", nil)
		r.RemoteAddr = "172.17.0.1:40000"
		r.Header.Set("X-Forwarded-For", tt.forwardedFor)
		r.Header.Set(adminapi.OperatorHeader, "1")
		if got := access.rights(r, consolesession.Grant{Role: int(adminapi.Operate)}).Role; got != tt.want {
			t.Errorf("%+v: the session has the role %v, want %v", tt, got, tt.want)
		}
		if access.check(r, adminapi.Read) == nil {
			t.Errorf("%+v: a call without a session passes, want a refusal", tt)
		}
	}
}
