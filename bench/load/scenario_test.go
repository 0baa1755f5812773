package load

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestGateway_SaysWhoRefused(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]string{429: "from the application", 404: "If the route has a host"} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			t.Parallel()
			target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("X-RateLimit-Limit", "1000") // the gateway adds it to every answer
				w.WriteHeader(status)
				io.WriteString(w, `{"error":"no"}`)
			}))
			defer target.Close()
			_, err := Load{
				Targets: []string{target.URL}, Scenario: "gateway", APIKeys: []string{"sk_test_x"}, Rates: []float64{50}, Duration: time.Second, Warmup: -1,
			}.Run(t.Context())
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}
