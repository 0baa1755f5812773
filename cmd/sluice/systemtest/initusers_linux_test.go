package systemtest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestInit_OtherUnixUsers_Long runs a node of `sluice init` as one user, and calls it as that user, as root and as a third user.
func TestInit_OtherUnixUsers_Long(t *testing.T) {
	longtest.Skip(t)
	if os.Geteuid() != 0 {
		t.Skip("only root can run programs as other users")
	}
	t.Parallel()
	const root, owner, stranger = 0, 61000, 65534
	curl := harness.NeedProgram(t, "curl")
	c := harness.NewInitCluster(t)
	dir, program := programForAllUsers(t)
	as := func(uid uint32, name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		return cmd
	}
	output := func(cmd *exec.Cmd) string {
		t.Helper()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", cmd.Args, err, out)
		}
		return string(out)
	}

	peer, admin := harness.LoopbackAt(c.InitPeerPort(1)), harness.LoopbackAt(c.InitPeerPort(1)+2)
	output(as(owner, program, "init", "--dir", "nodes", "--listen", harness.LoopbackAt(c.Port), "--nodes", peer))
	node := as(owner, program, "node", "--config", filepath.Join("nodes", strings.ReplaceAll(peer, ":", "_"), "node.toml"))
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Wait() })
	output(as(root, program, "key", "create", "first", "--admin", admin, "--timeout", "1m"))
	output(as(root, program, "user", "create", "ada", "ada@example.com", "--admin", admin))

	for _, command := range []string{
		"user set-password ada --remove-factor", "key create all-USER --scope *", "backup USER.backup", "console", "user list",
	} {
		call := func(uid uint32) *exec.Cmd {
			args := strings.Fields(strings.ReplaceAll(command, "USER", fmt.Sprint(uid)))
			return as(uid, program, append(args, "--admin", admin)...)
		}
		if out, err := call(stranger).CombinedOutput(); err == nil || !strings.Contains(string(out), "with sudo") {
			t.Errorf("another user's `sluice %s` gives %v and %q, want a refusal that names the cure", command, err, out)
		}
		output(call(owner))
		output(call(root))
	}
	if keys := output(as(root, program, "key", "list", "--admin", admin)); strings.Contains(keys, fmt.Sprint("all-", stranger)) {
		t.Errorf("the other user has made a key:\n%s", keys)
	}
	if metrics := output(as(stranger, curl, "-fsS", "-m", "30", "http://"+admin+"/metrics")); !strings.Contains(metrics, "sluice_") {
		t.Errorf("another user gets %q, want the metrics", metrics)
	}
}

// programForAllUsers copies the program into a new directory in which every user may write.
func programForAllUsers(t *testing.T) (dir, program string) {
	t.Helper()
	dir = t.TempDir()
	program = filepath.Join(dir, "sluice")
	// If this process wrote the copy, another test's child could inherit the open file, and the copy would be busy.
	if out, err := exec.Command("install", "-m", "755", harness.Binary(), program).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for path, mode := range map[string]os.FileMode{filepath.Dir(dir): 0o711, dir: 0o777 | os.ModeSticky} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	return dir, program
}
