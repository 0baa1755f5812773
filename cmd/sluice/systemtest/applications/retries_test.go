package applications

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// busyApplication refuses each path at first: once if it gives no advice, and otherwise for three seconds.
func busyApplication() http.Handler {
	var opens sync.Map
	mux := http.NewServeMux()
	mux.HandleFunc("/{client}/{status}/{advice}", func(w http.ResponseWriter, r *http.Request) {
		now, advice := time.Now().Unix(), r.PathValue("advice")
		at, repeated := opens.LoadOrStore(r.URL.Path, now+3)
		wait := at.(int64) - now
		switch {
		case wait <= 0, repeated && advice == "none":
			return
		case advice == "retry-after":
			w.Header().Set("Retry-After", strconv.FormatInt(wait, 10))
		case advice == "unix":
			w.Header().Set("X-RateLimit-Reset", strconv.FormatInt(now+wait, 10))
		case advice == "seconds":
			w.Header().Set("X-RateLimit-Reset", strconv.FormatInt(wait, 10))
		}
		status, _ := strconv.Atoi(r.PathValue("status"))
		w.WriteHeader(status)
	})
	return mux
}

// The quota is below the basic limit, so that the headers describe it.
func TestApplications_Retries_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	script, app := harness.InstallPrograms(t, "testdata/retries"), httptest.NewServer(busyApplication())
	t.Cleanup(app.Close)
	c := harness.StartInFrontOf(t, app.URL, "")
	c.ApplySettings(t, harness.FirstSettings(t, app.URL)+`
[[limits.policies]]
name = "monthly"
by = ["key"]
limit = 80
window = "month"
`)
	runPublicClient(t, c, script("client.test.js"), harness.Object{"key": c.CreateKey(t, "first")})
}
