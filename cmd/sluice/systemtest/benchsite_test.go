package systemtest

import (
	"encoding/pem"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// TestBench_FindsANodeWithADomain_Long measures a node whose certificate is not valid for its address.
func TestBench_FindsANodeWithADomain_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newHTTPSSite(t, 1, ninetyDays, siteName)
	s.startAll()
	s.waitCertificate(nil)
	root := filepath.Join(t.TempDir(), "root.pem")
	writeExample(t, root, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.authority.Root.Raw})))
	const run = "run --rate 20 --keys 1 --duration 1s --warmup 0s"
	trusted := " --ca " + root
	for _, test := range []struct{ line, want string }{
		{run + trusted, "1 node handled"},
		{run + trusted + " --scenario limits-check", "1 node handled"},
		{run + trusted + " --scenario gateway --path /orders", "1 node handled"},
		{run, "failed to verify certificate"},
		{run + trusted + " --target https://" + s.front, "pass a name from the certificate (" + siteName + ") in --target"},
	} {
		got, err := benchCommand(t, test.line+" --admin "+s.adminURL(t, 1)).CombinedOutput()
		if !strings.Contains(string(got), test.want) {
			t.Errorf("%s: got %v and %q, want %q", test.line, err, got, test.want)
		}
	}
}
