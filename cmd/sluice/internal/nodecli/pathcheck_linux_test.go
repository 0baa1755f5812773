package nodecli

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"sluice/node/admin/adminhttp"
	"sluice/node/config"
	"sluice/node/config/trust"
)

const serviceUID, serviceGID, extraGID = 61001, 61002, 61003

// machine is a directory with a configuration, a key, the data directory of another user, and a place for units.
type machine struct {
	t         *testing.T
	dir, path string
	cfg       config.Config
}

// newMachine returns a machine whose unit runs the node. Its tests change the process's user, so they cannot be parallel.
func newMachine(t *testing.T) *machine {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can read files as other users")
	}
	dir := t.TempDir()
	m := &machine{t: t, dir: dir, path: filepath.Join(dir, "node.toml")}
	m.cfg.DataDir, m.cfg.HTTP.TLSKey = filepath.Join(dir, "data"), filepath.Join(dir, "live", "key")
	m.do(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755), os.WriteFile(m.path, nil, 0o600), os.Chmod(m.path, 0o644))
	m.do(os.Mkdir(m.cfg.DataDir, 0o700), os.Chown(m.cfg.DataDir, serviceUID, serviceGID))
	m.do(os.Mkdir(filepath.Join(dir, "live"), 0o700), os.WriteFile(m.cfg.HTTP.TLSKey, nil, 0o600))
	m.do(os.Mkdir(filepath.Join(dir, "sluice.service.d"), 0o755))
	m.write("sluice.service", fmt.Sprintf("ExecStart=/usr/bin/sluice node --config %s\nUser=%d", m.path, serviceUID))
	return m
}

func (m *machine) do(errs ...error) {
	m.t.Helper()
	if err := errors.Join(errs...); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) write(name, text string) {
	m.t.Helper()
	m.do(os.WriteFile(filepath.Join(m.dir, name), []byte("[Service]\n"+text+"\n"), 0o644))
}

func (m *machine) check() (note string, err error) {
	notes, err := checkPaths(m.path, &m.cfg, []string{m.dir})
	return strings.Join(notes, "\n"), err
}

func TestCheckPaths_AgreesWithOwnersAndModes(t *testing.T) {
	m, random := newMachine(t), rand.New(rand.NewPCG(1, 2))
	m.write("sluice.service.d/groups.conf", fmt.Sprint("SupplementaryGroups=", extraGID))
	for range 300 {
		readable, story := true, ""
		for _, step := range []struct {
			path string
			need os.FileMode
		}{{filepath.Dir(m.cfg.HTTP.TLSKey), 1}, {m.cfg.HTTP.TLSKey, 4}} {
			uid, gid := []int{0, serviceUID}[random.IntN(2)], []int{0, serviceGID, extraGID}[random.IntN(3)]
			mode := os.FileMode(random.IntN(0o1000))
			m.do(os.Chown(step.path, uid, gid), os.Chmod(step.path, mode))
			story += fmt.Sprintf("%s %d:%d %v; ", filepath.Base(step.path), uid, gid, mode)
			if uid == serviceUID {
				mode >>= 6
			} else if gid != 0 {
				mode >>= 3
			}
			readable = readable && mode&step.need != 0
		}
		if note, err := m.check(); note != "" || (err == nil) != readable {
			t.Fatalf("%sgot %q and %v, want readable: %v", story, note, err, readable)
		}
	}
}

func TestCheckPaths_KnowsTheUnit(t *testing.T) {
	m := newMachine(t)
	credential, denied := "LoadCredential=key:"+m.cfg.HTTP.TLSKey, m.cfg.HTTP.TLSKey+": the node's user, 61001, cannot read"
	for dropIn, want := range map[string]string{
		"":                               denied,
		credential:                       "<nil>",
		"# " + credential:                denied,
		credential + "\nLoadCredential=": denied,
		"User=root":                      "<nil>",
		"User=":                          "<nil>",
		"User=unknown\nDynamicUser=yes":  denied,
	} {
		m.write("sluice.service.d/override.conf", dropIn)
		if _, err := m.check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", dropIn, err, want)
		}
	}
}

func TestCheckPaths_JudgesADraftByTheFilesThatStay(t *testing.T) {
	m := newMachine(t)
	m.write("sluice.service.d/state.conf", "StateDirectory=sluice")
	m.cfg.DataDir = "/var/lib/sluice"
	drafts := t.TempDir()
	m.path, m.cfg.HTTP.TLSCert = filepath.Join(drafts, "draft"), filepath.Join(drafts, "certificate")
	m.do(os.Chmod(drafts, 0o700))
	_, err := m.check()
	if text := fmt.Sprint(err); !strings.Contains(text, m.cfg.HTTP.TLSKey) || strings.Contains(text, drafts) {
		t.Errorf("got %v, want only the key", err)
	}
}

func TestUnit_Hides(t *testing.T) {
	t.Parallel()
	u := unit{"ProtectHome": {"yes"}, "PrivateTmp": {"yes", "no"}, "BindReadOnlyPaths": {"-/home/bob"}}
	for path, want := range map[string]string{"/home/ada/key": "ProtectHome", "/home/bob/key": "", "/homes/key": "", "/tmp/key": ""} {
		if got := u.hides(path); got != want {
			t.Errorf("%s: got %q, want %q", path, got, want)
		}
	}
}

func TestCheckPaths_SaysIfItCannotTell(t *testing.T) {
	m := newMachine(t)
	m.do(os.Chown(m.cfg.DataDir, 0, 0), os.Remove(filepath.Join(m.dir, "sluice.service")))
	for _, m.cfg.DataDir = range []string{m.cfg.DataDir, filepath.Join(m.dir, "missing")} {
		if note, err := m.check(); err != nil || !strings.Contains(note, "which user runs the node") {
			t.Errorf("%s: got %q and %v, want a note", m.cfg.DataDir, note, err)
		}
	}
}

func TestCheckPaths_AGuessIsANote(t *testing.T) {
	m := newMachine(t)
	m.write("sluice.service.d/other.conf", "LoadCredential=key:"+m.cfg.HTTP.TLSKey+"\nExecStart=\nExecStart=/usr/bin/sluice node --config /other.toml")
	m.cfg.Backup.Dir, m.cfg.AccessLog.Path = filepath.Join(m.dir, "backups"), filepath.Join(m.dir, "access.log")
	note, err := m.check()
	for _, key := range []string{"http.tls_key", "backup.dir", "access_log.path"} {
		want := regexp.MustCompile(`(?m)^` + key + `: .* is a guess, because ` + regexp.QuoteMeta(m.cfg.DataDir) + ` belongs to 61001$`)
		if err != nil || !want.MatchString(note) {
			t.Errorf("got %q and %v, want a note that matches %s", note, err, want)
		}
	}
}

// TestCheckPaths_AgreesWithWhatTheNodeDoes compares the check with a real attempt, for each kind of path that a node writes to.
func TestCheckPaths_AgreesWithWhatTheNodeDoes(t *testing.T) {
	m, random := newMachine(t), rand.New(rand.NewPCG(3, 4))
	m.write("sluice.service.d/groups.conf", fmt.Sprintf("Group=%d\nSupplementaryGroups=%d", serviceGID, extraGID))
	m.cfg.HTTP.TLSKey = ""
	base, who := m.cfg, nodeUser{uid: serviceUID, groups: []int{serviceGID, extraGID}}
	fill := func(dir string) error {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		_, err := os.ReadDir(dir)
		return errors.Join(err, os.WriteFile(filepath.Join(dir, "new"), nil, 0o600))
	}
	kinds := []struct {
		key     string
		set     func(path string)
		attempt func(path string) error
	}{
		{"data_dir", func(path string) { m.cfg.DataDir = path }, fill},
		{"backup.dir", func(path string) { m.cfg.Backup.Dir = path }, fill},
		{"access_log.path", func(path string) { m.cfg.AccessLog.Path = path }, func(path string) error {
			file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
			if err != nil {
				return err
			}
			return file.Close()
		}},
		{"admin.listen", func(path string) { m.cfg.Admin.Listen = "unix:" + path }, func(path string) error {
			ln, err := adminhttp.Listen(trust.AdminConfig{Listen: "unix:" + path, SocketMode: "0600"})
			if err != nil {
				return err
			}
			return ln.Close()
		}},
	}
	top, outcomes := filepath.Join(m.dir, "a"), map[string]int{}
	for i := range 280 {
		kind, path, story := kinds[i%len(kinds)], filepath.Join(top, "b", "c"), ""
		m.do(os.RemoveAll(top))
		for _, name := range []string{top, filepath.Dir(path), path}[:1+random.IntN(3)] {
			form := "directory"
			if name == path {
				form = []string{"directory", "file", "socket"}[random.IntN(3)]
			}
			switch form {
			case "directory":
				m.do(os.Mkdir(name, 0o700))
			case "file":
				m.do(os.WriteFile(name, nil, 0o600))
			default:
				m.do(syscall.Mknod(name, syscall.S_IFSOCK, 0))
			}
			uid, gid := []int{0, serviceUID}[random.IntN(2)], []int{0, serviceGID, extraGID}[random.IntN(3)]
			mode := os.FileMode(random.IntN(0o1000) | random.IntN(0o1000))
			m.do(os.Chown(name, uid, gid), os.Chmod(name, mode))
			story += fmt.Sprintf("%s %s %d:%d %v; ", form, filepath.Base(name), uid, gid, mode)
		}
		m.cfg = base
		kind.set(path)
		note, err := m.check()
		failure := who.act(func() error { return kind.attempt(path) })
		if note != "" || strings.HasPrefix(fmt.Sprint(err), kind.key+": ") != (failure != nil) {
			t.Fatalf("%s, %sthe check gives %q and %v, and the attempt %v", kind.key, story, note, err, failure)
		}
		outcomes[fmt.Sprint(kind.key, failure == nil)]++
	}
	if len(outcomes) != 2*len(kinds) {
		t.Errorf("the outcomes are %v, want successes and failures of each kind", outcomes)
	}
}

func TestCheckPaths_NamesRootsFileInTheDataDirectory(t *testing.T) {
	m := newMachine(t)
	raft := filepath.Join(m.cfg.DataDir, "raft")
	log := filepath.Join(raft, "log.db")
	m.cfg.HTTP.TLSKey = ""
	m.do(os.Mkdir(raft, 0o700), os.Chown(raft, serviceUID, serviceGID), os.WriteFile(filepath.Join(m.cfg.DataDir, "notes.json"), nil, 0o600))
	if note, err := m.check(); note != "" || err != nil {
		t.Errorf("with a file that the node does not use: got %q and %v", note, err)
	}
	m.do(os.WriteFile(log, nil, 0o644))
	if _, err := m.check(); !strings.Contains(fmt.Sprint(err), "data_dir: "+log) {
		t.Errorf("got %v, want an error that names %s", err, log)
	}
}

func TestJudgeByUnit_KnowsTheShippedUnit(t *testing.T) {
	t.Parallel()
	u := readUnit([]string{"../../../../deploy/systemd"})
	for _, tt := range []struct {
		use        config.PathUse
		name, want string
	}{
		{config.KeepsData, "/var/lib/sluice", ""},
		{config.KeepsData, "/var/lib/data/sluice", "ReadWritePaths"},
		{config.WritesFiles, "/var/backups/sluice/daily", ""},
		{config.WritesFiles, "/root/backups", "ProtectHome"},
		{config.AppendsToFile, "/var/log/sluice/access.log", ""},
		{config.AppendsToFile, "/var/log/sluice-access.log", "ReadWritePaths"},
		{config.AppendsToFile, "/dev/stderr", ""},
		{config.Listens, "/run/sluice/admin.sock", ""},
		{config.Listens, "/run/sluice.sock", "ReadWritePaths"},
		{config.ReadsFile, "/etc/ssl/key.pem", ""},
	} {
		got, _ := judgeByUnit(u, config.Path{Name: tt.name, Use: tt.use}, nodeUser{uid: serviceUID})
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
