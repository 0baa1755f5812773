package applications

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// startPython runs a server with an application of testdata/python, and returns its URL.
func startPython(t *testing.T, server string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), harness.NeedProgram(t, server), args...)
	cmd.Dir = "testdata/python"
	cmd.Env = append(cmd.Environ(), "PYTHONDONTWRITEBYTECODE=1", "HOME="+t.TempDir()) // gunicorn puts a socket into HOME
	return harness.StartListening(t, cmd)
}

func startDjango(t *testing.T) *harness.Cluster {
	t.Helper()
	return harness.StartInFrontOf(t, startPython(t, "gunicorn", "--bind", "127.0.0.1:0", "--threads", "4", "orders:application"), "")
}

// TestApplications_DjangoPages_Long follows the links of Django REST framework through a list.
func TestApplications_DjangoPages_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startDjango(t)
	key := c.CreateKey(t, "first")
	var orders []int
	for next := publicURLOf(c, 1) + "/orders/"; next != ""; {
		if !strings.HasPrefix(next, publicURLOf(c, 1)+"/") {
			t.Fatalf("the next page is at %s, want it at %s", next, publicURLOf(c, 1))
		}
		res, err := callPublic(t.Context(), "GET", next, key, "")
		if err != nil {
			t.Fatal(err)
		}
		var page struct {
			Next    string
			Results []int
		}
		if err := json.Unmarshal(res.Body, &page); err != nil {
			t.Fatalf("%v in %v", err, res)
		}
		next, orders = page.Next, append(orders, page.Results...)
	}
	if want := []int{1, 2, 3, 4, 5}; !slices.Equal(orders, want) {
		t.Errorf("the pages have the orders %v, want %v", orders, want)
	}
}

// TestApplications_GunicornIdleConnections_Long sends POSTs at about the time when gunicorn closes its idle connections. The gateway
// cannot repeat a POST, so it must not use such a connection.
func TestApplications_GunicornIdleConnections_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startDjango(t)
	key := c.CreateKey(t, "first")
	c.Operate(t, 1, "key", "set-limit", "first", "--limit", "10000")
	for pause := 1980 * time.Millisecond; pause <= 2020*time.Millisecond; pause += 2 * time.Millisecond {
		var posts sync.WaitGroup
		for range 16 {
			posts.Go(func() {
				if _, err := callPublic(t.Context(), "POST", publicURLOf(c, 1)+"/orders/", key, "{}"); err != nil {
					t.Error(err)
				}
			})
		}
		posts.Wait()
		time.Sleep(pause) // the pause is what is tested
	}
}

// TestApplications_FastAPI_Long uses paths that Sluice has too, and a URL that FastAPI builds.
func TestApplications_FastAPI_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	upstream := startPython(t, "uvicorn", "--host", "127.0.0.1", "--port", "0", "parcels:app")
	c := harness.StartInFrontOf(t, upstream, "")
	key, base := c.CreateKey(t, "first"), publicURLOf(c, 1)
	for _, call := range []struct{ method, path, body, want string }{
		{"GET", "/openapi.json", "", `"title":"Parcels"`},
		{"POST", "/api/v1/auth/login", `{"username":"ada"}`, fmt.Sprintf(`{"profile":"%s/api/v1/users/ada"}`, base)},
		{"GET", "/api/v1/users/ada", "", `{"name":"ada"}`},
	} {
		res, err := callPublic(t.Context(), call.method, base+call.path, key, call.body)
		if err != nil {
			t.Error(err)
		} else if !strings.Contains(string(res.Body), call.want) {
			t.Errorf("%s %s: got %.300s, want %s", call.method, call.path, res.Body, call.want)
		}
	}

	// Its own token goes into Authorization, beside the key in X-API-Key.
	if res := harness.Must(t, c.URLs[0], harness.Request{Path: "/session", Key: key, Token: "token-of-ada"}, http.StatusOK); res.Field(t, "token") != "token-of-ada" {
		t.Errorf("got %v, want the application's own token", res)
	}
}
