package report

import (
	"cmp"
	"fmt"
	"io"
	"os"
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
		Platform: runtime.GOOS + "/" + runtime.GOARCH, CPU: Processor(), CPUs: runtime.NumCPU(), GOMAXPROCS: runtime.GOMAXPROCS(0),
		Cluster: Cluster{Fsync: "unknown"},
	}
}

// text describes it. targets is 0 if the report has others besides Sluice.
func (c *Cluster) text(targets int) string {
	size := fmt.Sprintf("cluster of %d", c.Nodes)
	if c.Nodes == 0 && c.Seen > 0 {
		size = Plural(c.Seen, "node") + " answered"
	} else if c.Nodes == 0 {
		size = Plural(targets, "target") + ", size of the cluster not known"
	}
	return fmt.Sprintf("%s, %s, fsync %s", size, cmp.Or(strings.Join(c.Versions, ", "), "unknown version"), c.Fsync)
}

// WriteProvenance writes the first lines of a text report. targets is 0 if the report covers other servers than Sluice.
func WriteProvenance(w io.Writer, p *Provenance, targets int) {
	fmt.Fprintf(w, "%s, %s, commit %s, %s %s, %d × %s, GOMAXPROCS %d\n", p.Started.Format(time.RFC3339), cmp.Or(p.Version, "unknown version"),
		cmp.Or(p.Commit, "unknown"), p.Go, p.Platform, p.CPUs, cmp.Or(p.CPU, "CPU"), p.GOMAXPROCS)
	if p.Cluster.Nodes > 0 || targets > 0 {
		fmt.Fprintln(w, p.Cluster.text(targets))
	}
	if len(p.Command) > 0 {
		fmt.Fprintf(w, "%s\n", strings.Join(p.Command, " "))
	}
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

// Processor is the CPU's model as Linux tells it, "" elsewhere.
func Processor() string {
	data, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(data)) {
		if name, model, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(model)
		}
	}
	return ""
}
