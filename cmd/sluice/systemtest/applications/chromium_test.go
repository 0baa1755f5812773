package applications

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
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
	harness.NeedProgram(t, "chromium")
	var changes atomic.Int32
	upstream := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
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
	c := harness.StartInFrontOf(t, upstream, "")
	c.ApplySettings(t, fmt.Sprintf(`[[routes]]
name = "app"
path = "/"
upstream = %q
credentials = ["x-api-key", "query:key"]
rules = [{ methods = ["GET"] }]
`, upstream))
	wantTitle(t, c.URLs[0]+"/visits?key="+c.CreateKey(t, "first"), "v1 v1 v2")
}

// callingPage calls the URL in its query with a key, and shows the result as its title. It blocks, because Chromium ends after the load.
const callingPage = `<!doctype html><title></title><script>
const query = new URLSearchParams(location.search), call = new XMLHttpRequest();
call.open("GET", query.get("url"), false);
call.setRequestHeader("X-API-Key", query.get("key"));
try {
  call.send();
  document.title = call.responseText;
} catch {
  document.title = "blocked";
}
</script>`

func TestApplications_PageOnAnotherOrigin_Long(t *testing.T) {
	longtest.Skip(t)
	harness.NeedProgram(t, "chromium")
	t.Parallel()
	page := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, callingPage) })).URL
	upstream := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/with-cors" {
			w.Header().Set("Access-Control-Allow-Origin", page)
			w.Header().Set("Access-Control-Allow-Headers", "X-API-Key")
		}
		io.WriteString(w, "orders")
	})).URL
	visit := func(t *testing.T, c *harness.Cluster, path, want string) {
		t.Helper()
		wantTitle(t, page+"/?url="+c.URLs[0]+path+"&key="+c.CreateKey(t, "page"), want)
	}

	t.Run("the file of 0.10.0", func(t *testing.T) {
		c := harness.NewInitCluster(t)
		peer := c.InitPeerPort(1)
		harness.RunInit(t, "--dir", c.Dir) // for the secrets
		ports := strings.NewReplacer("127.0.0.1:8080", harness.LoopbackAt(c.Port), "127.0.0.1:7100", harness.LoopbackAt(peer), "127.0.0.1:7101", harness.LoopbackAt(peer+1),
			"http://127.0.0.1:9000", upstream)
		released := ports.Replace(string(harness.ReadFile(t, "testdata/init-0.10.0.toml")))
		const upgradeStep = "[cors]\nforward_preflights = true\n"
		harness.WriteExample(t, filepath.Join(c.Dir, "node.toml"), fmt.Sprintf("%s\n%s[admin]\nlisten = %q\n", released, upgradeStep, harness.LoopbackAt(peer+2)))
		c.StartFolder(t, c.Dir)
		c.WaitReadyz(t, 1, 3*harness.ReadyWithin)
		visit(t, c, "/with-cors", "orders")
	})

	t.Run("a new node", func(t *testing.T) {
		c := harness.StartInFrontOf(t, upstream, "")
		visit(t, c, "/with-cors", "blocked")
		for place, text := range map[string]string{"status": c.Operate(t, 1, "cluster", "status"), "log": c.Logs()} {
			for _, cure := range []string{"the route's cors.origins", "forward_preflights = true in the route"} {
				if !strings.Contains(text, cure) {
					t.Errorf("the %s lacks %q:\n%s", place, cure, text)
				}
			}
		}
		for path, cure := range map[string]string{"/plain": fmt.Sprintf("cors.origins = [%q]", page), "/with-cors": "forward_preflights = true"} {
			c.ApplySettings(t, harness.FirstSettings(t, upstream)+"\n"+cure)
			visit(t, c, path, "orders")
			if status := c.Operate(t, 1, "cluster", "status"); strings.Contains(status, "preflight") {
				t.Errorf("after %s, the status still has its note:\n%s", cure, status)
			}
		}
	})
}

// chromium returns the command for a new Chromium that reaches only loopback. A flag in args replaces the same one here.
func chromium(ctx context.Context, t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	flags := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
		"--disable-sync", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir=" + t.TempDir(),
	}
	if os.Geteuid() == 0 { // Chromium has no sandbox for root
		flags = append(flags, "--no-sandbox")
	}
	cmd := exec.CommandContext(ctx, harness.NeedProgram(t, "chromium"), append(flags, args...)...)
	cmd.WaitDelay = harness.StopWithin
	return cmd
}

// wantTitle loads a page in a new Chromium, and compares its title.
func wantTitle(t *testing.T, url, title string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	out, err := chromium(ctx, t, "--dump-dom", url).CombinedOutput()
	if want := "<title>" + title + "</title>"; err != nil || !strings.Contains(string(out), want) {
		t.Errorf("Chromium ended with %v, want %s in:\n%s", err, want, out)
	}
}
