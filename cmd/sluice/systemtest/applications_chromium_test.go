package systemtest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/limiter/longtest"
)

// threeVisits is a page that opens /page three times with its own query, and lists what it has seen. Each visit has a new frame,
// because a browser asks the server at a reload in any case.
const threeVisits = `<!doctype html><title></title><body><script>
const seen = [];
function visit() {
  const frame = document.createElement("iframe");
  frame.src = "/page" + location.search;
  frame.onload = () => {
    seen.push(frame.contentDocument.body.textContent);
    document.title = seen.join(" ");
    if (seen.length < 3) visit();
  };
  document.body.append(frame);
}
visit();
</script>`

// TestApplications_Chromium_Long has a page with no-cache that changes after its first 304. That 304 has no Cache-Control, as in Django.
// If the browser loses the no-cache, it keeps the page for a tenth of its age.
func TestApplications_Chromium_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	chromium := needProgram(t, "chromium")
	var changes atomic.Int32
	upstream := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/page" {
			io.WriteString(w, threeVisits)
			return
		}
		version := fmt.Sprint("v", 1+changes.Load())
		w.Header().Set("ETag", `"`+version+`"`)
		if r.Header.Get("If-None-Match") == w.Header().Get("ETag") {
			changes.Add(1)
			w.WriteHeader(http.StatusNotModified)
			return
		}
		w.Header().Set("Cache-Control", "no-cache")
		w.Header().Set("Last-Modified", time.Now().AddDate(-1, 0, 0).UTC().Format(http.TimeFormat))
		io.WriteString(w, version)
	})).URL
	c := startInFrontOf(t, upstream, "")
	c.applySettings(t, fmt.Sprintf(`[[routes]]
name = "app"
path = "/"
upstream = %q
credentials = ["x-api-key", "query:key"]
rules = [{ methods = ["GET"] }]
`, upstream))

	flags := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir=" + t.TempDir(),
	}
	if os.Geteuid() == 0 { // Chromium has no sandbox for root
		flags = append(flags, "--no-sandbox")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, chromium, append(flags, "--dump-dom", c.urls[0]+"/visits?key="+c.createKey(t, "first"))...)
	cmd.WaitDelay = stopWithin
	out, err := cmd.CombinedOutput()
	if want := "<title>v1 v1 v2</title>"; err != nil || !strings.Contains(string(out), want) {
		t.Errorf("Chromium ended with %v, want %s in:\n%s", err, want, out)
	}
}
