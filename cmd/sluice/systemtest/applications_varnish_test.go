package systemtest

import (
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// TestApplications_Varnish_Long puts Varnish with its defaults in front of the route of init. It caches what has no Cache-Control.
func TestApplications_Varnish_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	varnishd := needProgram(t, "varnishd")
	upstream := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header()["Cache-Control"] = r.URL.Query()["say"]
		io.WriteString(w, r.Header.Get("X-Auth-Owner"))
	}))
	c := startInFrontOf(t, upstream.URL, "")
	keys := map[string]string{"acme": c.createKey(t, "first", "--owner", "acme"), "globex": c.createKey(t, "second", "--owner", "globex")}
	front := runProxy(t, proxyConfig{example: "address", text: "127.0.0.1:8000"}, func(dir, address string) *exec.Cmd {
		// Without a jail, because Varnish's own user may not enter the test's directory.
		return exec.Command(varnishd, "-j", "none", "-F", "-n", dir, "-T", "none",
			"-a", string(read(t, address)), "-b", strings.TrimPrefix(c.urls[0], "http://"))
	})
	eventually(t, 6*readyWithin, "Varnish has compiled its rules", func() error {
		_, err := callPublic(t.Context(), "GET", front+"/readyz", "", "")
		return err
	})

	for _, path := range []string{"/me", "/me?say=max-age%3D60"} {
		for _, owner := range []string{"acme", "globex", "acme"} {
			if res := must(t, front, request{path: path, key: keys[owner]}, http.StatusOK); string(res.body) != owner {
				t.Errorf("%s: %s got the response of %s", path, owner, res.body)
			}
		}
		must(t, front, request{path: path}, http.StatusUnauthorized)
	}
	// This also shows that Varnish caches at all.
	must(t, front, request{path: "/prices?say=public", key: keys["acme"]}, http.StatusOK)
	must(t, front, request{path: "/prices?say=public"}, http.StatusOK)
}
