package admin

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/config/privilege"
	"sluice/node/config/trust"
)

func TestRoutes_ServeEveryDeclaredCall(t *testing.T) {
	t.Parallel()
	var served []string
	for _, route := range (&Server{cfg: Config{API: new(authapi.Server)}}).routes() {
		served = append(served, route.Pattern)
	}
	declared := privilege.Calls()
	slices.Sort(served)
	slices.Sort(declared)
	if !slices.Equal(declared, served) {
		t.Errorf("tokens may name the calls\n%q\nand the listener serves\n%q", declared, served)
	}
}

func TestRoutes_AnotherMethodIsNotFound(t *testing.T) {
	t.Parallel()
	log := slog.New(slog.DiscardHandler)
	access, err := adminhttp.NewAccess(trust.AdminConfig{LocalRole: "operate"}, nil, log)
	if err != nil {
		t.Fatal(err)
	}
	r, w := httptest.NewRequest(http.MethodGet, "http://localhost"+adminapi.RemoveMember.Endpoint.Path(), nil), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:5"
	r.Header.Set(adminapi.OperatorHeader, "1")
	adminhttp.NewMux(access, log, (&Server{cfg: Config{API: new(authapi.Server)}}).routes()).ServeHTTP(w, r)
	if w.Code != http.StatusNotFound || w.Header().Get("Content-Type") != "application/problem+json" || !strings.Contains(w.Body.String(), `"not_found"`) {
		t.Errorf("got %d %s", w.Code, w.Body)
	}
}
