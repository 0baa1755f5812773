package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// CreateKey makes a key without scopes as an operator, and returns its secret.
func (c *Cluster) CreateKey(t *testing.T, name string, flags ...string) string {
	t.Helper()
	return strings.TrimSpace(c.Operate(t, 1, append([]string{"key", "create", name}, flags...)...))
}

// ApplySettings makes text the live settings.
func (c *Cluster) ApplySettings(t *testing.T, text string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "settings.toml")
	WriteExample(t, file, text)
	c.Operate(t, 1, "settings", "apply", file, "--yes", "--prune")
}

// Offline runs a command that asks no node.
func Offline(t *testing.T, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), Binary(), args...)
	cmd.Env = CleanEnvironment()
	var out, errs LockedBuffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

type Contents struct {
	Index       uint64 // of the last entry that the node had applied
	ContentHash string `json:"content_hash"`
	Sections    []struct {
		Name    string
		Records uint64
		SHA256  string
	}
}

func (c *Cluster) Contents(t *testing.T, node int) (out Contents) {
	t.Helper()
	stdout, stderr, err := c.Command(t, node, "cluster", "contents", "--output", "json")
	if err == nil {
		err = json.Unmarshal([]byte(stdout), &out)
	}
	if err != nil {
		t.Fatalf("contents: %v\n%s%s", err, stdout, stderr)
	}
	return out
}

// NamesNode2 matches a status whose only cause is the data of node2.
const NamesNode2 = `(?s)3 of 3 voters answer[^!]*! nod_\w+ \(node2\): contents: its data differs from that of a majority[^!]*$`

// AdminURL is a node's admin API; nodes count from 1.
func (c *Cluster) AdminURL(t *testing.T, node int) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", node)))
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?s)\[admin\].*?listen = "([^"]+)"`).FindSubmatch(text)
	if m == nil {
		t.Fatalf("node%d has no admin listener", node)
	}
	return "http://" + string(m[1])
}

// NodeSetting is the listen address of a table of a node's file.
func NodeSetting(t *testing.T, c *Cluster, node int, table string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.Dir, fmt.Sprintf("node%d.toml", node)))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(text), "["+table+"]\nlisten = \"")
	address, _, ok := strings.Cut(rest, "\"")
	if !ok {
		t.Fatalf("no [%s] with listen in %s", table, text)
	}
	return address
}

// Operate runs a command of an operator against one node; nodes count from 1.
func (c *Cluster) Operate(t *testing.T, node int, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, Binary(), append(args, "--config", c.ConfigFile(node))...)
	cmd.Env = CleanEnvironment()
	var stdout, stderr LockedBuffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("sluice %s: %v\n%s", strings.Join(args, " "), err, stderr.String())
	}
	return stdout.String()
}

// WantFailure runs a command at a node. It must fail with a message that matches pattern.
func (c *Cluster) WantFailure(t *testing.T, node int, pattern string, args ...string) {
	t.Helper()
	stdout, stderr, err := c.Command(t, node, args...)
	if err == nil || !regexp.MustCompile(pattern).MatchString(stderr) {
		t.Errorf("sluice %v at node%d: got %v, want a failure with %q\n%s%s", args, node, err, pattern, stdout, stderr)
	}
}

// Command runs the program against a node of the cluster and returns what it prints.
func (c *Cluster) Command(t *testing.T, node int, args ...string) (stdout, stderr string, err error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), Binary(), append(args, "--config", c.ConfigFile(node))...)
	cmd.Env = CleanEnvironment()
	var out, errs LockedBuffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// ClusterStatus is `sluice cluster status` of a node, as far as tests go by it.
type ClusterStatus struct {
	ClusterID string `json:"cluster_id"`
	Level     uint64
	Nodes     []struct {
		ID, Name string
		Level    *uint64
	}
}

func (c *Cluster) Status(t *testing.T, node int) (s ClusterStatus) {
	t.Helper()
	stdout, stderr, err := c.Command(t, node, "cluster", "status", "--output", "json")
	if err != nil {
		t.Fatalf("%v\n%s%s", err, stdout, stderr)
	}
	if err := json.Unmarshal([]byte(stdout), &s); err != nil {
		t.Fatalf("%v in %s", err, stdout)
	}
	return s
}
