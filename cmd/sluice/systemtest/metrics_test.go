package systemtest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

var alerts = filepath.Join(harness.Repository, "deploy", "prometheus", "alerts.yml")

// TestAlerts_Promtool_Long has Prometheus' own tool check the rules, and what they do with some histories.
func TestAlerts_Promtool_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	promtool := harness.NeedProgram(t, "promtool")
	for _, args := range [][]string{
		{"check", "rules", filepath.Base(alerts)}, {"test", "rules", "alerts_test.yml", "alerts_days_test.yml"},
	} {
		cmd := exec.Command(promtool, args...)
		cmd.Dir = filepath.Dir(alerts)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// TestMetrics_Live holds what a running node serves against the rules and the runbook, which name only metrics that there are.
func TestMetrics_Live(t *testing.T) {
	c := harness.SharedCluster(t)
	served := harness.Scrape(t, c, 1)
	named := regexp.MustCompile(`sluice_[a-z0-9_]+`)
	for _, file := range []string{alerts, filepath.Join(harness.Repository, "docs", "operate", "runbook.md")} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range named.FindAllString(string(text), -1) {
			base := strings.TrimSuffix(name, "_bucket")
			if text := string(served); !strings.Contains(text, "# TYPE "+base+" ") && !strings.Contains(text, "\n"+base+" ") {
				t.Errorf("%s names %s, which no node serves", file, name)
			}
		}
	}
}

// TestMetrics_Promtool_Long has Prometheus' own tool look at the form of what a running node serves.
func TestMetrics_Promtool_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	cmd := exec.Command(harness.NeedProgram(t, "promtool"), "check", "metrics")
	cmd.Stdin = bytes.NewReader(harness.Scrape(t, harness.SharedCluster(t), 1))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool check metrics: %v\n%s", err, out)
	}
}
