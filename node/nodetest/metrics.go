package nodetest

import (
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/node"
)

// Metric returns one sample of a node, such as "sluice_ready{}".
func Metric(t *testing.T, n *node.Node, sample string) float64 {
	t.Helper()
	value, ok := ReadMetrics(t, AdminText(t, n, "/metrics")).Samples[sample]
	if !ok {
		t.Errorf("no sample %s", sample)
	}
	return value
}

// AdminText returns the body of a GET at a node's admin listener.
func AdminText(t *testing.T, n *node.Node, path string) string {
	t.Helper()
	return Text(t, n.AdminAddr(), path)
}

// Text returns the body of a GET at a listener.
func Text(t *testing.T, at net.Addr, path string) string {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + at.String() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

var (
	typeLine   = regexp.MustCompile(`^# TYPE (sluice_\w+) (\w+)$`)
	helpLine   = regexp.MustCompile(`^# HELP (sluice_\w+) \S.*$`)
	sampleLine = regexp.MustCompile(`^(\w+)(?:\{(.*)\})? (\S+)$`)
	labelPair  = regexp.MustCompile(`(\w+)="[^"\\]*"`)
)

// Metrics holds the metrics whose names begin with sluice_. Samples is keyed by name{labels}, the other maps by name.
type Metrics struct {
	Types, Helps, Labels map[string]string
	Samples              map[string]float64
}

// ReadMetrics parses an answer of /metrics, and fails the test for each line that is not well-formed.
func ReadMetrics(t *testing.T, text string) Metrics {
	t.Helper()
	e := Metrics{map[string]string{}, map[string]string{}, map[string]string{}, map[string]float64{}}
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		if m := typeLine.FindStringSubmatch(line); m != nil {
			if e.Types[m[1]] != "" {
				t.Errorf("%s comes twice", m[1])
			}
			e.Types[m[1]] = m[2]
			continue
		}
		if m := helpLine.FindStringSubmatch(line); m != nil {
			e.Helps[m[1]] = strings.TrimPrefix(line, "# HELP "+m[1]+" ")
			continue
		}
		m := sampleLine.FindStringSubmatch(line)
		if m == nil || strings.HasPrefix(line, "#") {
			if strings.Contains(line, "sluice_") {
				t.Errorf("line %q is not well-formed", line)
			}
			continue
		}
		if !strings.HasPrefix(m[1], "sluice_") {
			continue
		}
		value, err := strconv.ParseFloat(m[3], 64)
		if _, twice := e.Samples[m[1]+"{"+m[2]+"}"]; err != nil || twice {
			t.Errorf("sample %q: no number, or twice", line)
		}
		e.Samples[m[1]+"{"+m[2]+"}"] = value
		name := m[1]
		for _, suffix := range []string{"_bucket", "_sum", "_count"} {
			if base := strings.TrimSuffix(name, suffix); e.Types[base] == "histogram" {
				name = base
			}
		}
		if e.Types[name] == "" {
			t.Errorf("sample %q belongs to no metric", line)
		}
		for _, pair := range labelPair.FindAllStringSubmatch(m[2], -1) {
			if !slices.Contains(strings.Split(e.Labels[name], ", "), pair[1]) {
				e.Labels[name] = strings.TrimPrefix(e.Labels[name]+", "+pair[1], ", ")
			}
		}
	}
	return e
}
