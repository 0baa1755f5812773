package load

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"sluice/bench/apiclient"
)

// Operator calls one node's admin listener.
type Operator = apiclient.Operator

// NodeUsage is how busy a node was during a step.
type NodeUsage struct {
	Name  string  `json:"name"`
	Busy  float64 `json:"busy"`  // cores, on average
	Cores float64 `json:"cores"` // that it may use
}

// reading is what a node had used at a moment.
type reading struct {
	name       string
	at         time.Time
	cpu, cores float64 // seconds, and how many; cores are 0 if the node did not answer
}

// usage reads the processor time of all nodes.
func (l *Load) usage(ctx context.Context) (readings []reading) {
	var figures struct {
		Nodes []struct {
			Name  string
			CPU   float64 `json:"cpu_seconds"`
			Cores float64
		}
	}
	if len(l.Operators) == 0 || apiclient.ReadJSON(ctx, l.Operators[0], "/v1/figures?series=cpu_cores", &figures) != nil {
		return l.usageFromMetrics(ctx)
	}
	for _, n := range figures.Nodes {
		if n.Cores == 0 {
			return l.usageFromMetrics(ctx)
		}
		readings = append(readings, reading{n.Name, time.Now(), n.CPU, n.Cores})
	}
	return readings
}

// usageFromMetrics asks each admin listener about its own node, which works without a token.
func (l *Load) usageFromMetrics(ctx context.Context) []reading {
	readings := make([]reading, len(l.Operators))
	ctx, cancel := context.WithTimeout(ctx, apiclient.OperatorTimeout)
	defer cancel()
	var group sync.WaitGroup
	for i, o := range l.Operators {
		group.Go(func() {
			text, err := o.Get(ctx, "/metrics")
			if err != nil {
				return // a node without an answer is left out
			}
			// Passwords are hashed in another process, which keeps a core busy for as long as a hash takes.
			cpu := metric(text, "process_cpu_seconds_total") + metric(text, "sluice_password_hash_duration_seconds_sum")
			readings[i] = reading{o.Name, time.Now(), cpu, metric(text, "go_sched_gomaxprocs_threads")}
		})
	}
	group.Wait()
	return readings
}

// ReadMetric returns the value of a node's metric without labels.
func ReadMetric(ctx context.Context, o Operator, name string) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, apiclient.OperatorTimeout)
	defer cancel()
	text, err := o.Get(ctx, "/metrics")
	if err != nil {
		return 0, fmt.Errorf("read the metrics of %s: %w", o.Name, err)
	}
	if !bytes.Contains(text, []byte("\n"+name+" ")) {
		return 0, fmt.Errorf("%s has no metric %s", o.Name, name)
	}
	return metric(text, name), nil
}

// metric is the value of a metric without labels in Prometheus' text format; 0 if there is none.
func metric(text []byte, name string) float64 {
	for line := range bytes.Lines(text) {
		if rest, ok := bytes.CutPrefix(line, []byte(name+" ")); ok {
			v, err := strconv.ParseFloat(string(bytes.TrimSpace(rest)), 64)
			if err != nil {
				return 0
			}
			return v
		}
	}
	return 0
}

// usageBetween leaves out nodes that did not answer twice, or were started again between. Both lists have the same order.
func usageBetween(before, after []reading) []NodeUsage {
	var used []NodeUsage
	for i, b := range before[:min(len(before), len(after))] {
		a := after[i]
		if took := a.at.Sub(b.at).Seconds(); a.name == b.name && b.cores > 0 && a.cores > 0 && took > 0 && a.cpu >= b.cpu {
			used = append(used, NodeUsage{Name: a.name, Busy: min((a.cpu-b.cpu)/took, a.cores), Cores: a.cores})
		}
	}
	return used
}

// members asks the first operator's listener that answers how many nodes the cluster has.
func (l *Load) members(ctx context.Context) (nodes int, err error) {
	for _, o := range l.Operators {
		var status struct{ Nodes []struct{} }
		if err = apiclient.ReadJSON(ctx, o, "/v1/cluster", &status); err == nil {
			return len(status.Nodes), nil
		}
	}
	return 0, err
}
