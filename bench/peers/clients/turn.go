package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// keys is how many keys a turn uses. Each turn has new ones.
const keys = 20_000

// A job tells an application what to do. It prints one line when its warm-up ends, and then its result.
type job struct {
	row
	Contender, Prefix string
	Keys              int
	Millis            int64
	Redis             string
	Nodes             []string
	Key               string   // the service's
	Credentials       []string // to verify
	Authority         string   // the file with the servers' certificate, or "" without TLS
}

type result struct {
	Calls                          int64
	Seconds, CPUSeconds, P99Millis float64
	serverSeconds                  float64
}

func (r result) rate() float64 { return float64(r.Calls) / r.Seconds }

func (r result) String() string {
	perCall := 1e6 / float64(r.Calls)
	return fmt.Sprintf("%.0f; %.1f + %.1f; %.2f", r.rate(), r.CPUSeconds*perCall, r.serverSeconds*perCall, r.P99Millis)
}

func median(list []result) result {
	return slices.SortedFunc(slices.Values(list), func(a, b result) int { return cmp.Compare(a.rate(), b.rate()) })[len(list)/2]
}

// turn runs an application in a process of its own. In the rows for verify, Redis does its check, because it has no such call.
func (s *servers) turn(ctx context.Context, r row, contender string, length time.Duration) (got result, err error) {
	j := s.job
	j.row, j.Contender, j.Prefix, j.Keys, j.Millis = r, contender, rand.Text()[:6], keys, length.Milliseconds()
	text, err := json.Marshal(j)
	if err != nil {
		return got, err
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe", "-work", string(text))
	if r.Language != "Go" {
		cmd = exec.CommandContext(ctx, "node", filepath.Join(s.dir, "worker.mjs"), string(text))
	}
	cmd.Stderr = os.Stderr
	if j.Authority != "" {
		cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+j.Authority, "SSL_CERT_FILE="+j.Authority)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return got, err
	}
	if err := cmd.Start(); err != nil {
		return got, err
	}
	lines := bufio.NewScanner(stdout)
	lines.Scan()
	before, beforeErr := cpuSeconds(s.pids[contender])
	lines.Scan()
	after, afterErr := cpuSeconds(s.pids[contender])
	err = errors.Join(cmd.Wait(), json.Unmarshal(lines.Bytes(), &got), beforeErr, afterErr)
	got.serverSeconds = after - before
	return got, err
}

// cpuSeconds returns the CPU time that some processes have used so far.
func cpuSeconds(pids []int) (seconds float64, err error) {
	const ticksPerSecond, userField = 100, 11
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, err
		}
		_, afterName, _ := strings.Cut(string(stat), ") ")
		for _, field := range strings.Fields(afterName)[userField : userField+2] {
			ticks, err := strconv.ParseFloat(field, 64)
			if err != nil {
				return 0, err
			}
			seconds += ticks / ticksPerSecond
		}
	}
	return seconds, nil
}
