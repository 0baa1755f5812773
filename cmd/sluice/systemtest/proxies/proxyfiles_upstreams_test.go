package proxies

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// faultyApp answers a path that ends with a number with that fault, and any other path with 200.
type faultyApp struct {
	faults []authtest.UpstreamFault

	mu   sync.Mutex
	runs map[string]int // by the key's id
}

func (a *faultyApp) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	n, err := strconv.Atoi(path.Base(r.URL.Path))
	if err != nil {
		return
	}
	a.mu.Lock()
	a.runs[r.Header.Get("X-Auth-Key")]++
	a.mu.Unlock()
	if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		defer conn.Close()
		a.faults[n].Answer(conn)
	}
}

// routes returns the setting with the route /healthy, and a route for each max_answer_bytes that a fault needs.
func (a *faultyApp) routes(url string) string {
	const rest = `upstream = %q, rules = [{ methods = ["*"] }] },`
	list := fmt.Sprintf(`{ name = "healthy", path = "/healthy", `+rest, url)
	for _, f := range a.faults {
		route := fmt.Sprintf(`{ name = "max%[1]d", path = "/%[1]d", max_answer_bytes = %[1]d, timeout = "3s", `+rest, f.MaxAnswerBytes, url)
		if !strings.Contains(list, route) {
			list += route
		}
	}
	return "SLUICE_ROUTES=[" + list + "]"
}

// faultMethods are the requests that meet each fault. A balancer may repeat the first two, but not the last.
var faultMethods = map[string]string{"GET": "", "PUT": "a body", "POST": strings.Repeat("a long body", 2000)}

// TestProxyFiles_FaultyUpstreams_Long shows that no fault of an application looks like a failed node to a shipped balancer.
// Each request runs once and is billed once, and another customer is served right after it.
func TestProxyFiles_FaultyUpstreams_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	app := &faultyApp{faults: authtest.UpstreamFaults(), runs: map[string]int{}}
	c := harness.StartCluster(t, harness.Options{Variables: append([]string{app.routes(harness.Serve(t, app).URL)}, harness.Wide...)})
	owner := c.RegisterSeller(t, 1)
	other := owner.NewKey(t, c.URLs[0], 0, "events:read")
	names := map[string]string{} // of the trials, by the key's id
	var running sync.WaitGroup
	defer running.Wait()
	for _, kind := range harness.ProxyFiles() {
		if !kind.Gateway {
			continue
		}
		url := kind.Start(t, &harness.Protected{Cluster: c}, false)
		for n, fault := range app.faults {
			name, key := kind.Name+", "+fault.Name, owner.NewKey(t, c.URLs[0], 0, "events:read")
			names[key.ID] = name
			for method := range faultMethods {
				running.Go(func() {
					if err := meetFault(method, fmt.Sprintf("%s/%d/%d", url, fault.MaxAnswerBytes, n), key, fault); err != nil {
						t.Errorf("%s, %s: %v", name, method, err)
					}
					if res, err := harness.Send(url, harness.Request{Path: "/healthy", Key: other.Secret}); err != nil || res.Status != 200 {
						t.Errorf("after %s, another customer got %v, %v", name, res, err)
					}
				})
			}
		}
	}
	running.Wait()
	ended := time.Now()
	report := harness.Request{Path: "/api/v1/organizations/" + owner.Organization + "/usage?by=key", Token: owner.Token}
	harness.Eventually(t, harness.UsagePatience, "the report is complete", func() error {
		_, err := harness.UsageByKey(c.URLs[0], report, ended)
		return err
	})
	var usage struct {
		Data []struct {
			Key   string
			Units int
		}
	}
	if err := json.Unmarshal(harness.Must(t, c.URLs[0], report, http.StatusOK).Body, &usage); err != nil {
		t.Fatal(err)
	}
	billed := map[string]int{}
	for _, row := range usage.Data {
		billed[row.Key] += row.Units
	}
	app.mu.Lock()
	defer app.mu.Unlock()
	for id, name := range names {
		if want := len(faultMethods); app.runs[id] != want || billed[id] != want {
			t.Errorf("%s: %d requests ran %d times, and cost %d units", name, want, app.runs[id], billed[id])
		}
	}
}

// meetFault sends one request, and returns an error unless the balancer passes on the answer of one node.
func meetFault(method, url string, key harness.APIKey, fault authtest.UpstreamFault) error {
	req, err := http.NewRequest(method, url, strings.NewReader(faultMethods[method]))
	if err != nil {
		return err
	}
	req.Header.Set("X-API-Key", key.Secret)
	// On a connection that was used before, Go would repeat a request unseen.
	res, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.StopWithin}).Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	fromNode := res.Header.Get("X-Request-Id") != ""
	got := fmt.Sprintf("got %d %.100q, %v, from %s", res.StatusCode, body, err, res.Header.Get("X-Served-By"))
	switch {
	case !fromNode:
		return fmt.Errorf("got no X-Request-Id, want a node's: %s", got)
	case res.StatusCode != fault.Status:
		return fmt.Errorf("status is %v, want %v: %s", res.StatusCode, fault.Status, got)
	case (err != nil) != fault.Broken:
		return fmt.Errorf("got read error %v, want broken to be %v: %s", err, fault.Broken, got)
	case !strings.Contains(string(body), fault.Code):
		return fmt.Errorf("want the code %q in the body: %s", fault.Code, got)
	case fault.Body != "" && string(body) != fault.Body:
		return fmt.Errorf("want the body %.100q: %s", fault.Body, got)
	}
	return nil
}
