package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"
)

// Provenance is where figures come from.
type Provenance struct {
	Started    time.Time `json:"started"`
	Command    []string  `json:"command,omitempty"` // without secrets
	Version    string    `json:"version,omitempty"` // of the program that measured
	Commit     string    `json:"commit,omitempty"`
	Go         string    `json:"go"`
	Platform   string    `json:"platform"`
	CPU        string    `json:"cpu,omitempty"` // of the machine that this program ran on, if known
	CPUs       int       `json:"cpus"`
	GOMAXPROCS int       `json:"gomaxprocs"`
	Cluster    Cluster   `json:"cluster"`
}

// Cluster is what is known of what was measured.
type Cluster struct {
	// Nodes is its size, as given by the caller or an admin listener; 0: not known. Targets may be a few of many nodes, or one
	// load balancer in front of them.
	Nodes int `json:"nodes"`
	// Seen is how many different nodes the targets are, as far as they say who they are.
	Seen     int      `json:"nodes_seen"`
	Versions []string `json:"versions,omitempty"` // of the nodes, as their health says
	// Fsync is "always" for Sluice, which acknowledges no write before a majority of disks has it. Otherwise it is the caller's
	// value, or "unknown".
	Fsync string `json:"fsync"`
}

// NewProvenance describes this machine. The command must hold no secrets: see WithoutSecrets.
func NewProvenance(command []string, version, commit string) Provenance {
	return Provenance{
		Started: time.Now().UTC().Truncate(time.Second), Command: command, Version: version, Commit: commit, Go: runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH, CPU: processor(), CPUs: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0),
		Cluster: Cluster{Fsync: "unknown"},
	}
}

// text describes it. targets is 0 if the report has others besides Sluice.
func (c *Cluster) text(targets int) string {
	size := fmt.Sprintf("cluster of %d", c.Nodes)
	if c.Nodes == 0 {
		size = fmt.Sprintf("%d targets, size of the cluster not known", targets)
		if targets == 1 {
			size = "1 target, size of the cluster not known"
		}
	}
	return fmt.Sprintf("%s, %s, fsync %s", size, cmpOr(strings.Join(c.Versions, ", "), "unknown version"), c.Fsync)
}

func (p *Provenance) writeText(w io.Writer, targets int) {
	fmt.Fprintf(w, "%s, %s, commit %s, %s %s, %d × %s, GOMAXPROCS %d\n", p.Started.Format(time.RFC3339), cmpOr(p.Version, "unknown version"),
		cmpOr(p.Commit, "unknown"), p.Go, p.Platform, p.CPUs, cmpOr(p.CPU, "CPU"), p.GOMAXPROCS)
	if p.Cluster.Nodes > 0 || targets > 0 {
		fmt.Fprintln(w, p.Cluster.text(targets))
	}
	if len(p.Command) > 0 {
		fmt.Fprintf(w, "%s\n", strings.Join(p.Command, " "))
	}
}

// askedAgain is how often one target alone is asked: a load balancer answers for several nodes.
const askedAgain = 8

// lookAround asks each target once who it is, as prove makes the question. One that does not say, because it is something
// else or its limits are spent, is no mistake. c is what was told.
func lookAround(ctx context.Context, targets []string, trust Trust, timeout time.Duration, c Cluster, prove func(*http.Request)) Cluster {
	seen := make(map[string]bool)
	client := &http.Client{
		Timeout: timeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		// A load balancer gives each connection another node.
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: trust.config(""), DisableKeepAlives: true},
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
	slices.Sort(c.Versions)
	c.Seen = len(seen)
	if c.Fsync == "" && len(seen) > 0 {
		c.Fsync = "always"
	}
	c.Fsync = cmpOr(c.Fsync, "unknown")
	return c
}

// secretFlags have values that a report must not show.
var secretFlags = []string{"--key", "--token"}

// WithoutSecrets returns the command line with the values of secret flags masked.
func WithoutSecrets(command []string) []string {
	shown := slices.Clone(command)
	for i := range shown {
		name, _, joined := strings.Cut(shown[i], "=")
		switch {
		case !slices.Contains(secretFlags, name):
		case joined:
			shown[i] = name + "=***"
		case i+1 < len(shown):
			shown[i+1] = "***"
		}
	}
	return shown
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
	if json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(&health) != nil {
		return "", ""
	}
	return health.NodeID, health.Version
}
