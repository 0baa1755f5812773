package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
)

func TestBench_ExitCodes(t *testing.T) {
	t.Parallel()
	bad := filepath.Join(t.TempDir(), "bad.toml")
	if err := os.WriteFile(bad, []byte("nam = \"x\"\n[auth]\ntoken_ttl = 3600\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args   []string
		code   int
		stdout string
		stderr string
	}{
		{[]string{"bench", "accuracy", "--help"}, cli.ExitDone, "--patterns", ""},
		{[]string{"bench", "run", "--help"}, cli.ExitDone, "--find-max", ""},
		{[]string{"bench", "run", "--scenario", "sleep"}, cli.ExitUsage, "", "scenario: there is no \"sleep\""},
		{[]string{"bench", "run", "--scenario", "mixed", "--mix", "login"}, cli.ExitUsage, "", "--mix: want SCENARIO=WEIGHT, not \"login\""},
		{[]string{"bench", "run", "--rate", "0"}, cli.ExitUsage, "", "rates: want 0.1 to 1000000, not 0"},
		{[]string{"bench", "run", "--target", "http://127.0.0.1:1", "--admin-key", "x"}, cli.ExitUsage, "", "need --admin"},
		{[]string{"bench", "keys", "--limit", "100"}, cli.ExitUsage, "", "such as 100/minute"},
		{[]string{"bench", "keys", "--limit", "none", "--revoke", "keys"}, cli.ExitUsage, "", "--revoke: has no effect with --limit"},
		{[]string{"bench", "run", "--keys", "0"}, cli.ExitUsage, "", "--keys: want at least 1, not 0"},
		{[]string{"bench", "run", "--target", "http://127.0.0.1:1"}, cli.ExitFailed, "", "target http://127.0.0.1:1 cannot be reached"},
		{[]string{"bench", "compare", bad}, cli.ExitUsage, "", "want two reports, or one with --baseline, not 1"},
		{[]string{"bench", "compare", bad, "--baseline", bad}, cli.ExitFailed, "", bad + ": read the report"},
		{[]string{"bench"}, cli.ExitUsage, "", "accuracy"},
		{[]string{"bench", "accuracy", "--limit", "0"}, cli.ExitUsage, "", "limits: want 1 to 1000000, not 0"},
		{[]string{"bench", "accuracy", "--patterns", "zigzag"}, cli.ExitUsage, "", "there is no \"zigzag\""},
		{[]string{"bench", "accuracy", "--target", "nowhere"}, cli.ExitUsage, "", "targets: want http://HOST:PORT"},
		{[]string{"bench", "accuracy", "--algorithm", "leaky"}, cli.ExitUsage, "", "--algorithm"},
		{[]string{"bench", "accuracy", "--trials", "zigzag"}, cli.ExitUsage, "", "trials: there is no \"zigzag\""},
		{[]string{"bench", "accuracy", "--trials", "power-cut"}, cli.ExitUsage, "", "power-cut needs a fault command"},
		{[]string{"bench", "accuracy", "--trials", "flood"}, cli.ExitUsage, "", "flood needs the admin listener"},
		{[]string{"bench", "accuracy", "--trials", "all", "--limit", "5"}, cli.ExitUsage, "", "cannot be used with --trials"},
		{[]string{"bench", "accuracy", "--trials", "all", "--fault-command", bad}, cli.ExitUsage, "", "--fault-command: "},
		{[]string{"bench", "accuracy", "--upstream", "127.0.0.1:0"}, cli.ExitUsage, "", "need --trials"},
		{[]string{"bench", "accuracy", "--deadline", "1ms"}, cli.ExitUsage, "", "--deadline: want 1s to 24h"},
		{[]string{"bench", "accuracy", "--target", "http://127.0.0.1:1"}, cli.ExitFailed, "", "register an account"},
	} {
		stdout, stderr, code := clitest.Run(t, nil, test.args...)
		if code != test.code || !strings.Contains(stdout, test.stdout) || !strings.Contains(stderr, test.stderr) {
			t.Errorf("sluice %s: code %d, want %d; standard output %q, want %q; standard error %q, want %q",
				strings.Join(test.args, " "), code, test.code, stdout, test.stdout, stderr, test.stderr)
		}
	}
}

func TestBenchFloor_EndsWithItsContext(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, errs bytes.Buffer
	code := cli.Run(ctx, []string{"bench", "floor", "--listen", "127.0.0.1:0"}, shell.Env{Stdout: &out, Stderr: &errs})
	if code != cli.ExitDone || !strings.HasPrefix(out.String(), "ready http://127.0.0.1:") {
		t.Errorf("code %d: %s%s", code, out.String(), errs.String())
	}
	if _, stderr, code := clitest.Run(t, nil, "bench", "floor", "--listen", "nowhere:x"); code != cli.ExitFailed || !strings.Contains(stderr, "listen: ") {
		t.Errorf("code %d: %s", code, stderr)
	}
}

func TestBenchCompare_ExitCodes(t *testing.T) {
	t.Parallel()
	write := func(name, values string) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(`{"kind":"load","schema":1,"scenario":"login","steps":[`+values+`]}`), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	steps := func(throughput int) string {
		var list []string
		for i := range 3 {
			list = append(list, fmt.Sprintf(`{"rate":0,"throughput":%d,"latency":{"p50_us":100,"p99_us":200}}`, throughput+i))
		}
		return strings.Join(list, ",")
	}
	before, same, worse := write("before", steps(1000)), write("same", steps(1001)), write("worse", steps(800))
	for _, test := range []struct {
		args   []string
		code   int
		stdout string
	}{
		{[]string{before, same}, cli.ExitDone, "same"},
		{[]string{before, worse}, cli.ExitFailed, "WORSE"},
		{[]string{worse, "--baseline", before}, cli.ExitFailed, "WORSE"},
		{[]string{worse, before}, cli.ExitDone, "differs"},
		{[]string{before, worse, "--throughput-bound", "0.7"}, cli.ExitDone, "differs"},
		{[]string{before, worse, "--throughput-bound", "2"}, cli.ExitUsage, ""},
		{[]string{before, worse, "--json"}, cli.ExitFailed, `"worse": true`},
	} {
		stdout, stderr, code := clitest.Run(t, nil, append([]string{"bench", "compare"}, test.args...)...)
		if code != test.code || !strings.Contains(stdout, test.stdout) {
			t.Errorf("%v: code %d, want %d: %s%s", test.args, code, test.code, stdout, stderr)
		}
	}
}

func TestBench_AsksForTargetsThatItCannotFind(t *testing.T) {
	t.Parallel()
	const first = `{"name":"a","answered":true,"url":"http://127.0.0.1:1"}`
	for second, want := range map[string]string{
		`{"name":"b","error":"timeout"}`: "the node b does not respond (timeout)",
		`{"name":"b","answered":true}`:   "the release of the node b does not report its address",
		first:                            "which only its own machine can reach",
	} {
		admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"nodes":[%s,%s]}`, first, second)
		}))
		_, stderr, code := clitest.Run(t, nil, "bench", "run", "--admin", admin.URL)
		admin.Close()
		if code != cli.ExitFailed || !strings.Contains(stderr, want+": specify the nodes to measure with --target") {
			t.Errorf("code %d: %s; want %q", code, stderr, want)
		}
	}
}

func TestBench_SaysThatItIgnoresTheVariable(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	admin, target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) })), httptest.NewServer(http.NotFoundHandler())
	defer admin.Close()
	defer target.Close()
	_, stderr, _ := clitest.Run(t, []string{"SLUICE_ADMIN=" + admin.URL}, "bench", "run", "--target", target.URL, "--rate", "1", "--duration", "1s")
	if !strings.Contains(stderr, "ignores SLUICE_ADMIN") || calls.Load() > 0 {
		t.Errorf("got %d calls and %q, want no call and a warning", calls.Load(), stderr)
	}
}
