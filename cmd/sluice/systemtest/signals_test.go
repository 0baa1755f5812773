package systemtest

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/node/secret"
)

// lonely is the configuration of a node that listens and waits for others for ever.
func lonely(dir string) string {
	return fmt.Sprintf("data_dir = %q\njoin = [\"127.0.0.1:1\"]\nhttp.listen = \"127.0.0.1:0\"\npeer.listen = \"127.0.0.1:0\"\npeer.advertise = \"127.0.0.1:1\"\ngossip.listen = \"127.0.0.1:0\"\n"+
		"gossip.advertise = \"127.0.0.1:1\"\nadmin.listen = \"\"\nsecrets.cluster = %q\nsecrets.key = %q\n", filepath.Join(dir, "data"), secret.New(), secret.New())
}

// reading starts a node whose configuration is a pipe, and returns once the node waits for the text. say ends that.
func reading(t *testing.T) (cmd *exec.Cmd, stderr *bufio.Reader, closeStderr func() error, say func(text string)) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.toml")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), harness.StopWithin)
	t.Cleanup(cancel)
	cmd = exec.CommandContext(ctx, harness.Binary(), "node", "--config", path)
	cmd.Env = harness.CleanEnvironment()
	pipe, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	config, err := os.OpenFile(path, os.O_WRONLY, 0) // returns when the node has opened the other end
	if err != nil {
		t.Fatal(err)
	}
	return cmd, bufio.NewReader(pipe), pipe.Close, func(text string) {
		t.Helper()
		// A reload reads the same text from a file.
		if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
		if _, err := config.WriteString(text); err != nil {
			t.Fatal(err)
		}
		if err := config.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestSignals_Node sends signals at moments at which a program ends by them unless it sees to that early. Systemd takes such an end for a clean one.
func TestSignals_Node(t *testing.T) {
	t.Parallel()
	t.Run("reload while the configuration is read, then no reader of the log", func(t *testing.T) {
		t.Parallel()
		cmd, stderr, closeStderr, say := reading(t)
		if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		say(lonely(t.TempDir()))
		address := regexp.MustCompile(`http\W+(127\.0\.0\.1:\d+)`)
		url := ""
		for url == "" {
			line, err := stderr.ReadString('\n')
			if err != nil {
				t.Fatalf("the node ended: %v, %v", err, cmd.Wait())
			}
			if m := address.FindStringSubmatch(line); m != nil {
				url = "http://" + m[1]
			}
		}
		closeStderr()
		for range 3 { // each is a line in the log
			if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
		}
		if res, err := harness.Send(url, harness.Request{Path: "/livez"}); err != nil || res.Status != 200 {
			t.Errorf("after the log's reader has gone: %v, %v", res, err)
		}
		cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("SIGTERM: %v", err)
		}
	})
	t.Run("stop while the configuration is read", func(t *testing.T) {
		t.Parallel()
		cmd, _, _, say := reading(t)
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		say(lonely(t.TempDir()))
		if err := cmd.Wait(); err != nil {
			t.Errorf("SIGTERM: %v", err)
		}
	})
	t.Run("crash and wrong configuration", func(t *testing.T) {
		t.Parallel()
		cmd, _, _, say := reading(t)
		say("nonsense")
		if cmd.Wait(); cmd.ProcessState.ExitCode() != 78 {
			t.Errorf("wrong configuration: %v", cmd.ProcessState)
		}
		cmd, stderr, _, _ := reading(t)
		if err := cmd.Process.Signal(syscall.SIGQUIT); err != nil {
			t.Fatal(err)
		}
		if line, err := stderr.ReadString('\n'); !strings.Contains(line, "SIGQUIT") {
			t.Errorf("SIGQUIT: %q, %v", line, err)
		}
		if cmd.Wait(); cmd.ProcessState.ExitCode() != 2 {
			t.Errorf("SIGQUIT: %v", cmd.ProcessState)
		}
	})
}
