package cli_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/config"
	"sluice/node/secret"
)

// singleNode is the folder of a node from `sluice init`.
type singleNode struct {
	*testing.T
	dir string
}

// newSingleNode runs `sluice init`, and passes the file's text through edit.
func newSingleNode(t *testing.T, edit func(string) string) singleNode {
	t.Helper()
	n := singleNode{t, t.TempDir()}
	if _, stderr, code := clitest.Run(t, nil, "init", "--dir", n.dir, "--upstream", "http://127.0.0.1:9000"); code != cli.ExitDone {
		t.Fatal(stderr)
	}
	n.write("node.toml", edit(n.read("node.toml")), 0o644)
	return n
}

func replacing(pairs ...string) func(string) string { return strings.NewReplacer(pairs...).Replace }

func (n singleNode) read(name string) string {
	n.Helper()
	text, err := os.ReadFile(filepath.Join(n.dir, name))
	if err != nil {
		n.Fatal(err)
	}
	return string(text)
}

func (n singleNode) write(name, text string, mode fs.FileMode) {
	n.Helper()
	path := filepath.Join(n.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		n.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), mode); err != nil {
		n.Fatal(err)
	}
}

// grow runs the command, and returns all that it prints.
func (n singleNode) grow(want int, flags ...string) string {
	n.Helper()
	args := []string{"cluster", "grow", "--config", filepath.Join(n.dir, "node.toml"), "--dir", filepath.Join(n.dir, "nodes")}
	stdout, stderr, code := clitest.Run(n.T, nil, append(args, flags...)...)
	if code != want {
		n.Fatalf("%s: got code %d, want %d\n%s%s", flags, code, want, stdout, stderr)
	}
	return stdout + stderr
}

// files returns the owner, mode and text of everything in the folder, by relative path.
func (n singleNode) files() map[string]string {
	n.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(n.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		owner := info.Sys().(*syscall.Stat_t)
		files[name] = fmt.Sprintf("%d:%d %v\n", owner.Uid, owner.Gid, info.Mode())
		if !entry.IsDir() {
			files[name] += n.read(name)
		}
		return nil
	})
	if err != nil {
		n.Fatal(err)
	}
	return files
}

func TestGrow_ChangesOnlyTheAddresses(t *testing.T) {
	t.Parallel()
	for name, saved := range map[string]func(string) string{
		"as written": replacing(),
		"on Windows": func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") },
	} {
		n := newSingleNode(t, replacing())
		written := n.read("node.toml")
		n.write("node.toml", saved(written), 0o644)
		out := n.grow(cli.ExitDone, "--nodes=a.example,10.0.0.2,10.0.0.3")
		if want := "names http://127.0.0.1:9000, which each node"; !strings.Contains(out, want) {
			t.Errorf("%s: the output lacks %q:\n%s", name, want, out)
		}
		want := replacing(
			`["127.0.0.1:7100"]`, `["a.example:7100", "10.0.0.2:7100", "10.0.0.3:7100"]`,
			`"127.0.0.1"]`, `"127.0.0.1", "a.example", "10.0.0.2", "10.0.0.3"]`,
			`"127.0.0.1:7100"`, "\":7100\"\nadvertise = \"a.example:7100\"",
			`"127.0.0.1:7101"`, `":7101"`,
		)(written)
		for file, want := range map[string]string{"node.toml": want, "node.toml.before-growing": written} {
			if got := n.read(file); got != saved(want) {
				t.Errorf("%s: %s is\n%q, want\n%q", name, file, got, saved(want))
			}
		}

		once := n.files()
		if err := os.RemoveAll(filepath.Join(n.dir, "nodes", "10.0.0.3")); err != nil {
			t.Fatal(err)
		}
		n.grow(cli.ExitDone, "--nodes=a.example,10.0.0.2,10.0.0.3")
		if twice := n.files(); !maps.Equal(once, twice) {
			t.Errorf("%s: the second run has left\n%q, want\n%q", name, twice, once)
		}
	}
}

func TestGrow_NamesThePathsThatTheApplicationLoses(t *testing.T) {
	t.Parallel()
	n := newSingleNode(t, replacing(`"127.0.0.1"]`, `"127.0.0.1", "fd00:0::2"]`))
	out := n.grow(cli.ExitDone, "--nodes=a.example,fd00::2,fd00::3")
	if want := "Added a.example, [fd00::3] to api_hosts"; !strings.Contains(out, want) {
		t.Errorf("the output lacks %q:\n%s", want, out)
	}
	if want := `"fd00:0::2", "a.example", "[fd00::3]"]`; !strings.Contains(n.read("nodes/fd00__3/node.toml"), want) {
		t.Errorf("the new node's api_hosts lacks %s", want)
	}

	documents, err := filepath.Glob("../../../../authapi/web/openapi/*.json")
	if err != nil || len(documents) == 0 {
		t.Fatalf("found no OpenAPI documents: %v", err)
	}
	named := append(strings.Fields(out), "/livez", "/readyz") // the application never had these two
	for _, document := range documents {
		text, err := os.ReadFile(document)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range regexp.MustCompile(`(?m)^ +"(/[^"]*)": \{`).FindAllStringSubmatch(string(text), -1) {
			if !slices.ContainsFunc(named, func(word string) bool { return strings.HasPrefix(path[1]+"/", word+"/") }) {
				t.Errorf("the output does not name %s:\n%s", path[1], out)
			}
		}
	}

	onAllHosts := newSingleNode(t, replacing("api_hosts =", "# api_hosts ="))
	if out := onAllHosts.grow(cli.ExitDone, "--nodes=a.example,fd00::2,fd00::3"); strings.Contains(out, "api_hosts") {
		t.Errorf("without api_hosts, the application loses nothing, but the output is:\n%s", out)
	}
}

// fileOf060 is what `sluice init` of release 0.6.0 writes, without comments.
const fileOf060 = `data_dir = "/var/lib/sluice"
initial_members = ["127.0.0.1:7100"]
on_failure = "refuse"
[auth]
registration = "closed"
[http]
listen = ":8080"
[peer]
listen = "127.0.0.1:7100"
[gossip]
listen = "127.0.0.1:7101"
[secrets]
cluster_file = "cluster.secret"
key_file = "key.secret"
`

func TestGrow_GivesEachNodeItsOwnSettings(t *testing.T) {
	t.Parallel()
	bound := replacing(`":8080"`, `"10.0.0.1:80"`, "[gossip]", "[grpc]\nlisten = '127.0.0.1:7103'\n[admin]\nlisten = '10.0.0.1:7102'\n[gossip]\nadvertise = '127.0.0.1'")
	for _, tt := range []struct {
		edit                func(string) string
		nodes, folder, want string
	}{
		{replacing(), "a,10.0.0.2", "10.0.0.2", "node2 :8080 10.0.0.2:7100 10.0.0.2:7101 127.0.0.1:7102  sluice"},
		{replacing(), "a,b:7200", "b_7200", "node2 :8080 b:7200 b:7201 127.0.0.1:7102  sluice"},
		{replacing(), "a,fd00::2", "fd00__2", "node2 :8080 [fd00::2]:7100 [fd00::2]:7101 127.0.0.1:7102  sluice"},
		{replacing(`data_dir = "data"`, "data_dir = '/srv/disk'\nname = 'node2'"), "a,b", "b", "node1 :8080 b:7100 b:7101 127.0.0.1:7102  disk"},
		{func(string) string { return fileOf060 }, "a,b", "b", "node2 :8080 b:7100 b:7101 127.0.0.1:7102  sluice"},
		{bound, "a,10.0.0.2", "10.0.0.2", "node2 10.0.0.2:80 10.0.0.2:7100 10.0.0.2:7101 10.0.0.2:7102 127.0.0.1:7103 sluice"},
		{replacing(), "127.0.0.1,127.0.0.2", "127.0.0.2", "node2 127.0.0.2:8081 127.0.0.2:7100 127.0.0.2:7101 127.0.0.2:7102  data"},
		{bound, "localhost,localhost:7200", "localhost_7200", "node2 127.0.0.1:80 127.0.0.1:7200 127.0.0.1:7201 127.0.0.1:7202  data"},
	} {
		t.Run(tt.folder, func(t *testing.T) {
			t.Parallel()
			n := newSingleNode(t, tt.edit)
			n.grow(cli.ExitDone, "--nodes", tt.nodes)
			c, err := config.Load(filepath.Join(n.dir, "nodes", tt.folder, "node.toml"), nil)
			if err != nil {
				t.Fatal(err)
			}
			got := fmt.Sprintln(c.Name, c.HTTP.Listen, c.Peer.Advertise, c.Gossip.Advertise, c.Admin.Listen, c.GRPC.Listen, filepath.Base(c.DataDir))
			if got != tt.want+"\n" {
				t.Errorf("got %swant %s", got, tt.want)
			}
		})
	}
}

func TestGrow_KeepsOwnersAndModes(t *testing.T) {
	t.Parallel()
	outside := singleNode{t, t.TempDir()}
	outside.write("reader", secret.New(), 0o600)
	n := newSingleNode(t, replacing("[gossip]", fmt.Sprintf("[admin]\ntoken_file = 'tokens/ada'\nread_token_file = '%s/reader'\n[gossip]", outside.dir)))
	n.write("tokens/ada", secret.New(), 0o640)
	n.write("data/identity.json", "{}", 0o600)
	if os.Geteuid() == 0 {
		for _, name := range []string{"node.toml", "tokens", "tokens/ada"} {
			if err := os.Chown(filepath.Join(n.dir, name), 991, 992); err != nil {
				t.Fatal(err)
			}
		}
	}
	before := n.files()
	out := n.grow(cli.ExitDone, "--nodes=a,b")
	if want := "also needs " + outside.dir + "/reader"; !strings.Contains(out, want) || strings.Count(out, "also needs") != 1 {
		t.Errorf("want the output to say %q, and to name no other file:\n%s", want, out)
	}
	if want := "Two nodes survive no failure"; !strings.Contains(out, want) {
		t.Errorf("want the output to say %q:\n%s", want, out)
	}
	after := n.files()
	for _, name := range []string{".", "cluster.secret", "key.secret", "tokens", "tokens/ada"} {
		if got := after[filepath.Join("nodes/b", name)]; got != before[name] {
			t.Errorf("the copy of %s is %q, want %q", name, got, before[name])
		}
	}
	access, _, _ := strings.Cut(before["node.toml"], "\n")
	for _, name := range []string{"node.toml", "node.toml.before-growing", "nodes/b/node.toml"} {
		if got, _, _ := strings.Cut(after[name], "\n"); got != access {
			t.Errorf("%s has %q, want %q", name, got, access)
		}
	}
	if _, copied := after["nodes/b/data"]; copied {
		t.Error("the folder has the data directory, want only the configuration's files")
	}
}

func TestGrow_RefusalChangesNothing(t *testing.T) {
	t.Parallel()
	const alone = `initial_members = ["127.0.0.1:7100"]`
	for _, tt := range []struct{ flags, old, new, file, want string }{
		{flags: "--nodes=", want: "--nodes"},
		{flags: "--nodes=a,,c", want: "--nodes"},
		{flags: "--nodes=a,b --dir=", want: "--dir"},
		{flags: "--nodes=a,b --config=", want: "--config"},
		{flags: "--nodes=a", want: "and then the new ones"},
		{flags: "--nodes=a,a", want: "shares a port"},
		{flags: "--nodes=localhost,b", want: "other machines cannot reach"},
		{flags: "--nodes=192.0.2.77,b", want: "list this node first"},
		{flags: "--nodes=a:8080,b", want: "http.listen: the port"},
		{flags: "--nodes=a:7101,b", want: "collides with"},
		{flags: "--nodes=a,b,c", file: "nodes/c/key.secret", want: "key.secret already exists"},
		{flags: "--nodes=a,b", file: "node.toml.before-growing", want: "move it away"},
		{flags: "--nodes=a,b", old: alone, new: `initial_members = ["a:7100", "c:7100"]`, want: "lists other nodes already"},
		{flags: "--nodes=a,b", old: alone, new: `join = ["c:7100"]`, want: "lists other nodes already"},
		{flags: "--nodes=a,b", old: "leave_on_stop", new: "leave_on_stp", want: "unknown key"},
	} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			n := newSingleNode(t, replacing(tt.old, tt.new))
			if tt.file != "" {
				n.write(tt.file, "old", 0o600)
			}
			before := n.files()
			if out := n.grow(cli.ExitUsage, strings.Fields(tt.flags)...); !strings.Contains(out, tt.want) {
				t.Errorf("%+v: got %q", tt, out)
			}
			if after := n.files(); !maps.Equal(before, after) {
				t.Errorf("%+v has left\n%q, want\n%q", tt, after, before)
			}
		})
	}
}
