package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// sources returns the text of the Go files at or below these paths of the repository, without tests and their helper packages.
func sources(t *testing.T, paths ...string) string {
	t.Helper()
	var all strings.Builder
	for _, root := range paths {
		err := filepath.WalkDir(filepath.Join("..", "..", root), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && strings.HasSuffix(path, "test"):
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			text, err := os.ReadFile(path)
			all.Write(text)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}

// TestErrorsDocument_HasEveryCode compares docs/errors.md with the codes in the sources, both ways.
func TestErrorsDocument_HasEveryCode(t *testing.T) {
	t.Parallel()
	document, err := os.ReadFile("../../docs/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := make(map[string]bool)
	for _, m := range regexp.MustCompile(`(?m)^### ([a-z_]+)$`).FindAllStringSubmatch(string(document), -1) {
		documented[m[1]] = true
	}
	inSources := map[string]bool{"cluster_unavailable": true, "overloaded": true}
	patterns := []*regexp.Regexp{
		regexp.MustCompile(`[pP]roblem\(http\.Status\w+,\s*"([a-z_]+)"`),
		regexp.MustCompile(`Unclear\("([a-z_]+)"`),
		regexp.MustCompile(`\n\tCode[A-Z]\w+\s*=\s*"([a-z_]+)"`),
	}
	text := sources(t, "authapi", "node", "raftfsm/state/result.go")
	for _, p := range patterns {
		for _, m := range p.FindAllStringSubmatch(text, -1) {
			inSources[m[1]] = true
		}
	}
	delete(inSources, "invalid_command") // between nodes, never a client's
	delete(inSources, "already_used")    // likewise
	var missing, extra []string
	for code := range inSources {
		if !documented[code] {
			missing = append(missing, code)
		}
	}
	for code := range documented {
		if !inSources[code] {
			extra = append(extra, code)
		}
	}
	slices.Sort(missing)
	slices.Sort(extra)
	if len(missing) > 0 || len(extra) > 0 || len(inSources) < 20 {
		t.Errorf("codes without a section: %v; sections without a code: %v; %d codes in the sources", missing, extra, len(inSources))
	}
}

// TestAuditDocument_HasEveryEvent compares docs/audit.md with the events in the sources, both ways.
func TestAuditDocument_HasEveryEvent(t *testing.T) {
	t.Parallel()
	document, err := os.ReadFile("../../docs/audit.md")
	if err != nil {
		t.Fatal(err)
	}
	documented := make(map[string]bool)
	for _, row := range regexp.MustCompile("(?m)^\\| (`[a-z_]+\\.[^|]*)\\|").FindAllStringSubmatch(string(document), -1) {
		for _, m := range regexp.MustCompile("`([a-z_]+\\.[a-z_]+)`").FindAllStringSubmatch(row[1], -1) {
			documented[m[1]] = true
		}
	}
	inSources := make(map[string]bool)
	event := regexp.MustCompile(`"((?:access|api_key|credential|identity|limit|member|invitation|oauth|organization|policy|secrets_key|session|signing_key|token|user)\.[a-z_]+)"`)
	ofNodes := regexp.MustCompile(`[oO]peratorEvent\("([a-z_]+\.[a-z_]+)"`) // a node's settings are spelt like events
	for folder, names := range map[string]*regexp.Regexp{"authapi": event, "node": ofNodes} {
		for _, m := range names.FindAllStringSubmatch(sources(t, folder), -1) {
			inSources[m[1]] = true
		}
	}
	for name := range inSources {
		if !documented[name] {
			t.Errorf("%s is not in the list", name)
		}
	}
	for name := range documented {
		if !inSources[name] {
			t.Errorf("%s is in the list and nowhere else", name)
		}
	}
	if len(inSources) < 15 {
		t.Errorf("%d events found in the sources", len(inSources))
	}
}

// TestRunbook_HasEveryAlert checks that each alert says what to do, and links to a heading of docs/runbook.md.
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
	for _, m := range regexp.MustCompile(`(?m)^##+ (.+)$`).FindAllStringSubmatch(read("../../docs/runbook.md"), -1) {
		anchors = append(anchors, strings.NewReplacer(" ", "-", "'", "", ",", "").Replace(strings.ToLower(m[1])))
	}
	const home = "https://docs.example.com/sluice/runbook.md"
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
