package harness

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// MetricsAddress returns the address of a node's admin listener.
func MetricsAddress(t *testing.T, c *Cluster, node int) string {
	t.Helper()
	config, err := os.ReadFile(filepath.Join(c.Dir, "node"+strconv.Itoa(node)+".toml"))
	if err != nil {
		t.Fatal(err)
	}
	listen := regexp.MustCompile(`(?s)\[admin\].*?listen = "([^"]+)"`).FindSubmatch(config)
	if listen == nil {
		t.Fatalf("node%d has no admin listener:\n%s", node, config)
	}
	return string(listen[1])
}

// Scrape reads a node's metrics.
func Scrape(t *testing.T, c *Cluster, node int) []byte {
	t.Helper()
	resp, err := http.Get("http://" + MetricsAddress(t, c, node) + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("metrics of node%d: %d, %v", node, resp.StatusCode, err)
	}
	return body
}

// SumOfMetric adds up the samples of a metric in Prometheus's text format.
func SumOfMetric(text []byte, name string) (sum int) {
	for _, found := range regexp.MustCompile(`(?m)^`+name+`(?:\{.*\})? (\d+)$`).FindAllSubmatch(text, -1) {
		n, _ := strconv.Atoi(string(found[1]))
		sum += n
	}
	return sum
}

// Memory is what a process holds of it, in bytes.
type Memory struct{ Resident, Own, mapped, Peak int64 }

func (m Memory) String() string {
	return fmt.Sprintf("resident %s (own %s, pages of files %s), at most %s", Mebibytes(m.Resident), Mebibytes(m.Own), Mebibytes(m.mapped), Mebibytes(m.Peak))
}

func Mebibytes(n int64) string { return fmt.Sprintf("%d MiB", n>>20) }

func MemoryOf(t *testing.T, pid int) (m Memory) {
	t.Helper()
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		fields := strings.Fields(line)
		if len(fields) != 3 || fields[2] != "kB" {
			continue
		}
		kib, err := strconv.ParseInt(fields[1], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		switch fields[0] {
		case "VmRSS:":
			m.Resident = kib << 10
		case "RssAnon:":
			m.Own = kib << 10
		case "RssFile:":
			m.mapped = kib << 10
		case "VmHWM:":
			m.Peak = kib << 10
		}
	}
	return m
}

// UsagePatience bounds each wait of the tests of usage.
const UsagePatience = time.Minute

// Used is a row of usage, or what a client has counted.
type Used struct{ Admitted, Refused, Failed int }

// UsageByKey returns a report by key, if it has all requests before since and no gap.
func UsageByKey(url string, r Request, since time.Time) (map[string]Used, error) {
	res, err := Send(url, r)
	if err != nil {
		return nil, err
	}
	var report struct {
		Data []struct {
			Key string
			Used
		}
		CompleteUntil time.Time `json:"complete_until"`
		Gaps          []any
	}
	if json.Unmarshal(res.Body, &report) != nil || !report.CompleteUntil.After(since) || len(report.Gaps) > 0 {
		return nil, fmt.Errorf("not complete: %v", res)
	}
	rows := map[string]Used{}
	for _, row := range report.Data {
		rows[row.Key] = row.Used
	}
	return rows, nil
}
