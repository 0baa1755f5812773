package apiclient

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/bench/report"
)

// IsLoopback reports whether a host is this machine's own.
func IsLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

// askedAgain is how often one target alone is asked: a load balancer answers for several nodes.
const askedAgain = 8

// DescribeCluster asks the targets for their node ids and versions, and adds the answers to c. prove adds a credential to each
// request. A target may fail to answer, because it is another server or its limits are used up. That is not an error.
func DescribeCluster(ctx context.Context, targets []string, trust Trust, timeout time.Duration, c report.Cluster, prove func(*http.Request)) report.Cluster {
	seen := make(map[string]bool)
	client := &http.Client{
		Timeout: timeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		// A load balancer gives each connection another node.
		Transport: &http.Transport{TLSClientConfig: TLSConfig(trust, ""), DisableKeepAlives: true},
	}
	asked := targets
	if len(targets) == 1 {
		asked = slices.Repeat(targets, askedAgain)
	}
	for _, target := range asked {
		id, version := whoIs(ctx, client, target, prove)
		if id == "" {
			continue
		}
		seen[id] = true
		if version != "" && !slices.Contains(c.Versions, version) {
			c.Versions = append(c.Versions, version)
		}
	}
	slices.SortFunc(c.Versions, compareVersions)
	c.Seen = len(seen)
	if c.Fsync == "" && len(seen) > 0 {
		c.Fsync = "always"
	}
	c.Fsync = cmp.Or(c.Fsync, "unknown")
	return c
}

// compareVersions orders versions by their numbers, because as text 0.10.0 comes before 0.9.0.
func compareVersions(a, b string) int {
	return cmp.Or(slices.Compare(versionNumbers(a), versionNumbers(b)), cmp.Compare(a, b))
}

// versionNumbers returns the numbers of a version, without its commit.
func versionNumbers(version string) (numbers []int) {
	version, _, _ = strings.Cut(version, "+")
	for part := range strings.SplitSeq(version, ".") {
		if n, err := strconv.Atoi(part); err == nil {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// whoIs reads a node's health, "" if it has none.
func whoIs(ctx context.Context, client *http.Client, target string, prove func(*http.Request)) (id, version string) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target+"/api/v1/health", nil)
	if err != nil {
		return "", ""
	}
	prove(req)
	resp, err := client.Do(req)
	if err != nil {
		return "", ""
	}
	defer resp.Body.Close()
	var health struct {
		NodeID  string `json:"node_id"`
		Version string `json:"version"`
	}
	if json.NewDecoder(io.LimitReader(resp.Body, maxBody)).Decode(&health) != nil {
		return "", ""
	}
	return health.NodeID, health.Version
}
