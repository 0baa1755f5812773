package nodecli

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/node/config"
)

const serviceUID, serviceGID, extraGID = 61001, 61002, 61003

// machine is a directory with a configuration, a key, the data directory of another user, and a place for units.
type machine struct {
	t         *testing.T
	dir, path string
	cfg       config.Config
}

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
	m.write("sluice.service", "ExecStart=/usr/bin/sluice node --config "+m.path)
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
	return checkAsNodeUser(m.path, &m.cfg, []string{m.dir})
}

func TestCheckAsNodeUser_AgreesWithOwnersAndModes(t *testing.T) {
	t.Parallel()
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

func TestCheckAsNodeUser_KnowsTheUnit(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	credential, denied := "LoadCredential=key:"+m.cfg.HTTP.TLSKey, m.cfg.HTTP.TLSKey+": the node's user, 61001, cannot read"
	for dropIn, want := range map[string]string{
		"":                               denied,
		credential:                       "<nil>",
		"# " + credential:                denied,
		credential + "\nLoadCredential=": denied,
		credential + "\nExecStart=\nExecStart=/usr/bin/sluice node --config /other.toml": denied,
	} {
		m.write("sluice.service.d/override.conf", dropIn)
		if _, err := m.check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: got %v, want %q", dropIn, err, want)
		}
	}
}

func TestCheckAsNodeUser_JudgesADraftByTheFilesThatStay(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.write("sluice.service.d/state.conf", "StateDirectory="+m.cfg.DataDir)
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

func TestCheckAsNodeUser_SaysIfItCannotTell(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	m.do(os.Chown(m.cfg.DataDir, 0, 0))
	for _, m.cfg.DataDir = range []string{m.cfg.DataDir, filepath.Join(m.dir, "missing")} {
		if note, err := m.check(); err != nil || !strings.Contains(note, "which user runs the node") {
			t.Errorf("%s: got %q and %v, want a note", m.cfg.DataDir, note, err)
		}
	}
}
