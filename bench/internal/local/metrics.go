package local

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
)

// adminOffset is how far the port for operators lies above that for clients in `sluice dev`.
const adminOffset = 30

// Counter returns the sum of a metric without labels over all nodes.
func (c *Cluster) Counter(ctx context.Context, name string) (sum float64, err error) {
	line := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` (\S+)$`)
	for i := range c.cfg.Nodes {
		text, err := readMetrics(ctx, Address(c.port+adminOffset+i))
		if err != nil {
			return 0, fmt.Errorf("read the metrics of node %d: %w", i+1, err)
		}
		match := line.FindSubmatch(text)
		if match == nil {
			return 0, fmt.Errorf("node %d has no metric %s", i+1, name)
		}
		value, err := strconv.ParseFloat(string(match[1]), 64)
		if err != nil {
			return 0, fmt.Errorf("read %s: %w", name, err)
		}
		sum += value
	}
	return sum, nil
}

func readMetrics(ctx context.Context, address string) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Sluice-Operator", "1")
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: requestTimeout}
	answer, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	return io.ReadAll(answer.Body)
}
