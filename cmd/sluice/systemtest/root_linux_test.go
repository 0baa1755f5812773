package systemtest

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/sluicetest"
	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// serviceUser has no account. It is also the id of its group.
const serviceUser = 61010

// usersNode is a single node that serviceUser has run once. Its data, log, backups and admin socket are in that user's home.
type usersNode struct {
	t                       *testing.T
	dir, program, config    string
	home, data, url, secret string
}

func newUsersNode(t *testing.T) *usersNode {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can run programs as other users")
	}
	t.Parallel()
	port, err := sluicetest.Ports(3)
	n := &usersNode{t: t, url: "http://" + harness.LoopbackAt(port)}
	n.dir, n.program = programForAllUsers(t)
	n.config, n.home, n.secret = filepath.Join(n.dir, "node.toml"), filepath.Join(n.dir, "home"), filepath.Join(n.dir, "cluster.secret")
	n.data = filepath.Join(n.home, "data")
	text := fmt.Sprintf(`data_dir = "home/data"
initial_members = [%[2]q]
http = { listen = %[1]q, drain_delay = "0s" }
peer.listen = %[2]q
gossip.listen = %[3]q
admin.listen = "unix:home/admin.sock"
secrets = { cluster_file = "cluster.secret", key_file = "key.secret" }
`, harness.LoopbackAt(port), harness.LoopbackAt(port+1), harness.LoopbackAt(port+2))
	n.do(err, os.Mkdir(n.home, 0o700), os.Chown(n.home, serviceUser, serviceUser), os.WriteFile(n.config, []byte(text), 0o600), os.Chmod(n.config, 0o644))
	for _, path := range []string{n.secret, filepath.Join(n.dir, "key.secret")} {
		n.do(os.WriteFile(path, []byte(n.must("secret", "new")), 0o600), os.Chown(path, serviceUser, serviceUser))
	}
	n.start(serviceUser)(syscall.SIGTERM)
	return n
}

func (n *usersNode) do(errs ...error) {
	n.t.Helper()
	if err := errors.Join(errs...); err != nil {
		n.t.Fatal(err)
	}
}

// run runs a command as root, with root's group among its supplementary ones.
func (n *usersNode) run(args ...string) (string, error) {
	cmd := exec.CommandContext(n.t.Context(), n.program, args...)
	cmd.Env, cmd.SysProcAttr = harness.CleanEnvironment(), &syscall.SysProcAttr{Credential: &syscall.Credential{Groups: []uint32{0}}}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (n *usersNode) must(args ...string) string {
	n.t.Helper()
	out, err := n.run(args...)
	if err != nil {
		n.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

// start runs the node as a user, and waits until it is ready.
func (n *usersNode) start(uid uint32, variables ...string) (stop func(syscall.Signal)) {
	n.t.Helper()
	var log harness.LockedBuffer
	cmd := exec.CommandContext(n.t.Context(), n.program, "node", "--with-parent", "--config", n.config)
	cmd.Env, cmd.Stderr = append(harness.CleanEnvironment(), variables...), &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	_, err := cmd.StdinPipe()
	n.do(err, cmd.Start())
	n.t.Cleanup(func() { cmd.Wait() })
	harness.Eventually(n.t, 3*harness.ReadyWithin, "the node is ready", func() error {
		res, err := harness.Send(n.url, harness.Request{Path: "/readyz"})
		if err != nil || res.Status != http.StatusOK {
			return fmt.Errorf("got %v, %v\n%s", res, err, log.String())
		}
		return nil
	})
	return func(signal syscall.Signal) {
		n.do(cmd.Process.Signal(signal))
		cmd.Wait()
	}
}

// wantAllTheUsers checks that the user owns all in its home, and that no file there has the text of root's private file.
func (n *usersNode) wantAllTheUsers(private string) {
	n.t.Helper()
	n.do(filepath.Walk(n.home, func(path string, info fs.FileInfo, err error) error {
		if err != nil || info.Mode().Type() == fs.ModeSymlink {
			return err
		}
		if stat := info.Sys().(*syscall.Stat_t); stat.Uid != serviceUser {
			n.t.Errorf("%s belongs to %d", path, stat.Uid)
		}
		if private != "" && info.Size() == int64(len(private)) && bytes.Equal(harness.ReadFile(n.t, path), []byte(private)) {
			n.t.Errorf("%s is a copy of root's file", path)
		}
		return nil
	}))
}

func (n *usersNode) recoverCluster(flags ...string) (string, error) {
	return n.run(append([]string{"cluster", "recover", "--config", n.config}, flags...)...)
}

// wantRefusal checks that the preview and the recovery fail alike, and name a file and the cure.
func (n *usersNode) wantRefusal(file string) {
	n.t.Helper()
	for _, flags := range [][]string{nil, {"--yes"}} {
		if out, err := n.recoverCluster(flags...); err == nil || !strings.Contains(out, file+": permission denied") || !strings.Contains(out, "chown -R") {
			n.t.Errorf("with %v: got %v and %q, want a refusal that names %s and the cure", flags, err, out, file)
		}
	}
}

func TestRoot_CommandsHaveTheOwnersRights_Long(t *testing.T) {
	longtest.Skip(t)
	n := newUsersNode(t)
	const private = "only root and its group may read and write this"
	rootsFile, link := filepath.Join(n.dir, "private"), filepath.Join(n.data, "raft", "link")
	n.do(os.WriteFile(rootsFile, []byte(private), 0o600), os.Chmod(rootsFile, 0o660), os.Symlink(rootsFile, link))
	n.wantRefusal(link)
	n.wantAllTheUsers(private)

	// The user could read this file of root's, so a copy of it would pass.
	log := filepath.Join(n.data, "raft", "log.db")
	n.do(os.Remove(link), os.Chown(log, 0, 0), os.Chmod(log, 0o644))
	n.wantRefusal(log)

	// The stores are on another disk, a secret is root's, and only root can reach the directory, as with systemd's DynamicUser.
	n.do(os.Chown(log, serviceUser, serviceUser), os.Symlink(rootsFile, filepath.Join(n.data, "a.json")))
	for _, name := range []string{"raft", "state"} {
		n.do(os.Rename(filepath.Join(n.data, name), filepath.Join(n.dir, name)), os.Symlink(filepath.Join(n.dir, name), filepath.Join(n.data, name)))
	}
	n.do(os.Chown(n.secret, 0, 0), os.Chown(n.home, 0, 0))
	for _, tt := range []struct{ flag, want string }{
		{"--output=text", "Nothing was changed"}, {"--yes", "What was there before is in " + filepath.Join(n.data, "before-recovery-")},
	} {
		if out, err := n.recoverCluster(tt.flag); err != nil || !strings.Contains(out, tt.want) {
			t.Fatalf("with %s: got %v and %q, want %q", tt.flag, err, out, tt.want)
		}
	}

	// The authority and the new certificate are in a directory of root's.
	certificates := t.TempDir()
	n.do(os.Chmod(certificates, 0o700), os.Remove(filepath.Join(n.data, "LOCK")))
	n.must("cert", "new", "ca", "--cluster", "sluice", "--out", certificates)
	n.must("cert", "new", "node", "--config", n.config, "--ca", certificates, "--out", certificates)

	n.do(os.Chown(n.secret, serviceUser, serviceUser), os.Chown(n.home, serviceUser, serviceUser))
	n.wantAllTheUsers(private)
	n.start(serviceUser)
	if out := n.must("audit", "--config", n.config, "--event", "cluster.recovered"); !strings.Contains(out, ":root") {
		t.Errorf("the audit log has %q, want root's recovery", out)
	}
}

func TestRoot_NodeLeavesTheServiceWorking_Long(t *testing.T) {
	longtest.Skip(t)
	n := newUsersNode(t)
	log, backups := filepath.Join(n.home, "access.log"), filepath.Join(n.home, "backups", "daily")
	variables := []string{"SLUICE_ACCESS_LOG__PATH=" + log, "SLUICE_BACKUP__DIR=" + backups}
	wantLogged := func(path string) {
		t.Helper()
		harness.Must(t, n.url, harness.Request{Path: path}, http.StatusNotFound)
		harness.Eventually(t, harness.ReadyWithin, "the access log has "+path, func() error {
			if text, err := os.ReadFile(log); err != nil || !bytes.Contains(text, []byte(path)) {
				return fmt.Errorf("got %q, %v", text, err)
			}
			return nil
		})
	}
	n.do(os.Chown(n.secret, 0, 0))
	if out := n.must("config", "check", "--config", n.config); !strings.Contains(out, "is a guess, because "+n.data) {
		t.Errorf("the check prints %q, want a note about root's secret", out)
	}
	stop := n.start(0, variables...)
	wantLogged("/as-root")
	harness.Eventually(t, harness.ReadyWithin, "a backup is written", func() error {
		if found, err := filepath.Glob(filepath.Join(backups, "*.backup")); err != nil || len(found) == 0 {
			return fmt.Errorf("got %v, %v", found, err)
		}
		return nil
	})
	stop(syscall.SIGKILL)

	// The file stands for one that the node has written just before its end.
	n.do(os.Chown(filepath.Join(n.data, "identity.json"), 0, 0))
	n.must("cluster", "recover", "--config", n.config)
	n.wantAllTheUsers("")
	n.do(os.Chown(n.secret, serviceUser, serviceUser))
	n.start(serviceUser, variables...)
	wantLogged("/as-the-user")
}
