package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestRunbook_HasEveryAlert checks that each alert says what to do, and links to a heading of docs/operate/runbook.md.
func TestRunbook_HasEveryAlert(t *testing.T) {
	t.Parallel()
	read := func(file string) string {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	var anchors []string
	for _, m := range regexp.MustCompile(`(?m)^##+ (.+)$`).FindAllStringSubmatch(read("../../docs/operate/runbook.md"), -1) {
		anchors = append(anchors, strings.NewReplacer(" ", "-", "'", "", ",", "").Replace(strings.ToLower(m[1])))
	}
	const home = "https://docs.example.com/sluice/operate/runbook.md"
	advice := regexp.MustCompile(`action: ".+"\s+runbook_url: "` + regexp.QuoteMeta(home) + `#(.+)"`)
	alerts := strings.Split(read("../../deploy/prometheus/alerts.yml"), "- alert: ")[1:]
	if len(alerts) < 20 {
		t.Errorf("%d alerts", len(alerts))
	}
	for _, alert := range alerts {
		name, _, _ := strings.Cut(alert, "\n")
		if m := advice.FindStringSubmatch(alert); m == nil {
			t.Errorf("%s needs an action, followed by a runbook_url", name)
		} else if !slices.Contains(anchors, m[1]) {
			t.Errorf("%s links to #%s, which the runbook does not have", name, m[1])
		}
	}
	if n := strings.Count(read("../../deploy/grafana/sluice.json"), `"url": "`+home+`"`); n != 1 {
		t.Errorf("the dashboard has %d links to the runbook", n)
	}
}

// The system tests run the example in effects.md, so the README's excerpt is real output too.
func TestREADME_PreviewIsFromTheManual(t *testing.T) {
	t.Parallel()
	const page = "docs/reference/effects.md"
	texts := allTexts(t)
	_, rest, _ := strings.Cut(texts["README.md"], "```text\n")
	excerpt, _, _ := strings.Cut(rest, "```")
	if excerpt == "" || !strings.Contains(texts[page], excerpt) {
		t.Errorf("%s lacks the README's preview:\n%s", page, excerpt)
	}
}

// Each HAProxy in the manual and in deploy prefers fresh nodes, and falls back to the others.
func TestBalancers_HaveBothChecks(t *testing.T) {
	checks, found := regexp.MustCompile(`httpchk GET (/readyz\S*)|use_backend sluice\w*(_stale)`), 0
	for _, pattern := range []string{"*.md", "docs/*/*.md", "docs/examples/*/*.md", "deploy/*.cfg", "deploy/*/*.cfg"} {
		files, _ := filepath.Glob("../../" + pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, m := range checks.FindAllStringSubmatch(string(text), -1) {
				got = append(got, m[1]+m[2])
			}
			if got == nil {
				continue
			}
			found++
			if want := []string{"_stale", "/readyz?noleader&fresh", "/readyz?noleader"}; !slices.Equal(slices.Compact(got), want) {
				t.Errorf("%s has %q, want %q", file, got, want)
			}
		}
	}
	if found < 4 {
		t.Errorf("found %d balancers, want at least 4", found)
	}
}
