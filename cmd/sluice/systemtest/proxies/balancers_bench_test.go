package proxies

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// Commands of the bench. The last two need a machine in trusted_proxies.
const (
	benchChecks    = "run --rate 30 --keys 1 --duration 1s --warmup 0s"
	benchAddresses = benchChecks + " --scenario verify-anonymous"
	benchTrial     = "accuracy --trials top-up --duration 1s"
)

// benchedCluster has the settings of docs/reference/trials.md.
type benchedCluster struct {
	*harness.Cluster
	upstream string // of the trials
}

func prepareBench(t *testing.T, c *harness.Cluster) benchedCluster {
	t.Helper()
	port, err := sluicetest.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	upstream := harness.LoopbackAt(port)
	settings := harness.ReadPage(t, "docs/reference/trials.md").SettingsFiles(t)[0].Text
	c.ApplySettings(t, strings.NewReplacer("127.0.0.1:9777", upstream, "http://127.0.0.1:9000", harness.StartApplication(t)).Replace(settings))
	return benchedCluster{c, upstream}
}

// want runs the bench. It must succeed if cure is "", and otherwise fail and name the cure.
func (c benchedCluster) want(t *testing.T, line, cure string) {
	t.Helper()
	if strings.HasPrefix(line, benchTrial) {
		line += " --upstream " + c.upstream
	}
	line = "bench " + line + " --insecure --concurrency 4 --deadline 2m --timeout 30s --admin " + c.AdminURL(t, 1)
	cmd := exec.CommandContext(t.Context(), harness.Binary(), strings.Fields(line)...)
	cmd.Env = harness.CleanEnvironment()
	if out, err := cmd.CombinedOutput(); (err == nil) != (cure == "") || !strings.Contains(string(out), cure) {
		t.Errorf("%s: got %v, want the cure %q\n%s", line, err, cure, out)
	}
}

// TestBalancers_BenchThroughTLS_Long measures a cluster through the balancer of docs/start/cluster.md.
func TestBalancers_BenchThroughTLS_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := prepareBench(t, harness.StartInitCluster(t, 3, "SLUICE_TRUSTED_PROXIES="+harness.ProxyAddress))
	url := manualsBalancer.start(t, harness.TodaysFiles, c.URLs)
	c.want(t, benchChecks+" --target "+url, "")
	c.want(t, benchChecks+" --scenario gateway --path /orders --target "+url, "")
	for _, line := range []string{benchAddresses, benchTrial} {
		c.want(t, line+" --target "+url, "balancer that ends TLS")
		c.want(t, line, "")
	}
	harness.Must(t, url, harness.Request{Method: "POST", Path: "/bench/credits"}, http.StatusUnauthorized)
}

// TestBalancers_BenchWithProxyProtocol_Long measures a cluster behind the TCP balancer, from a machine that the nodes trust.
func TestBalancers_BenchWithProxyProtocol_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := harness.NewHTTPSSite(t, 3, harness.NinetyDays, harness.SiteName)
	s.Cmd.Env = append(s.Cmd.Env, "SLUICE_TRUSTED_PROXIES="+harness.BalancerHost+",127.0.0.1")
	s.StartAll()
	s.WaitCleanStatus()
	harness.Eventually(t, harness.GiveUpAfter, "a certificate through the balancer", func() error {
		_, err := s.Handshake(s.Front)
		return err
	})
	c := prepareBench(t, s.Cluster)
	for _, line := range []string{benchChecks, benchAddresses, benchTrial} {
		c.want(t, line, "pass their balancer in --target")
		c.want(t, line+" --target https://"+s.Front, "")
	}

	stranger, err := http.NewRequestWithContext(t.Context(), "POST", "https://"+s.Front+"/bench/credits", nil)
	if err != nil {
		t.Fatal(err)
	}
	stranger.Host = harness.SiteName
	res, err := s.NewClient().Do(stranger)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		t.Errorf("a stranger got %s, want a 401", res.Status)
	}
}
