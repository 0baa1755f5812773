package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"sluice/node/secret"
)

func TestOpenDataDir(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "data")
	first, err := Open(path, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("mode %v, %v, want 0700", info.Mode(), err)
	}
	if !secret.ValidNodeID(first.NodeID) {
		t.Errorf("malformed id %q", first.NodeID)
	}
	if _, err := Open(path, time.Now()); !errors.Is(err, ErrDataDirInUse) {
		t.Errorf("second open: %v, want ErrDataDirInUse", err)
	}
	if inc, err := first.NextIncarnation(); err != nil || inc != 1 {
		t.Errorf("first incarnation is %d, %v", inc, err)
	}
	if err := first.SetMembership("clu_1", time.Now(), true); err != nil {
		t.Fatal(err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := Open(path, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	if second.NodeID != first.NodeID {
		t.Errorf("id %s after reopening, %s before", second.NodeID, first.NodeID)
	}
	if inc, err := second.NextIncarnation(); err != nil || inc != 2 {
		t.Errorf("second incarnation is %d, %v", inc, err)
	}
	if m, err := second.Membership(); err != nil || m == nil || m.ClusterID != "clu_1" {
		t.Errorf("membership %+v, %v", m, err)
	}
	if f, err := second.Formation(); err != nil || f != nil {
		t.Errorf("formation %+v, %v, want none", f, err)
	}
}

// What belongs to something else is refused as it is: not even its mode changes.
func TestOpenDataDir_OfSomethingElse(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		files   []string
		refused bool
	}{
		"another program's":       {[]string{"dpkg/status"}, true},
		"one file":                {[]string{"notes"}, true},
		"another identity":        {[]string{IdentityFile}, true},
		"a node's without a name": {[]string{RaftDir + "/log.db", lockFile}, true},
		"a fresh volume":          {[]string{"lost+found/x"}, false},
		"begun":                   {[]string{lockFile, IdentityFile + ".new"}, false},
		"empty":                   {nil, false},
	} {
		path := t.TempDir()
		for _, file := range test.files {
			file = filepath.Join(path, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte("{}"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.Chmod(path, 0o755); err != nil {
			t.Fatal(err)
		}
		d, err := Open(path, time.Now())
		if err == nil {
			d.Close()
		}
		if (err != nil) != test.refused {
			t.Errorf("%s: %v", name, err)
		}
		if !test.refused {
			continue
		}
		info, err := os.Stat(path)
		if err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("%s: mode %v, %v after the refusal", name, info.Mode(), err)
		}
		if left, err := os.ReadDir(path); err != nil || len(left) != len(test.files) {
			t.Errorf("%s: %v, %v after the refusal", name, left, err)
		}
	}
}

// A directory with state but without a name must not get a new one: its state was another node's.
func TestOpenDataDir_IdentityLost(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	if err := os.Mkdir(filepath.Join(path, RaftDir), 0o700); err != nil {
		t.Fatal(err)
	}
	if d, err := Open(path, time.Now()); err == nil {
		d.Close()
		t.Error("a directory with a log but no identity was opened")
	}
}

func TestOpenDataDir_Garbled(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"empty": "", "other version": `{"version":2,"node_id":"nod_01h455vb4pex5vsknk084sn02q"}`, "no id": `{"version":1}`,
		"bad id": `{"version":1,"node_id":"node1"}`,
	} {
		path := t.TempDir()
		if err := os.WriteFile(filepath.Join(path, IdentityFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if d, err := Open(path, time.Now()); err == nil {
			d.Close()
			t.Errorf("%s: opened", name)
		}
	}
}

// A node that leaves at its stop starts over, unless its contents differed from the majority's.
func TestOpen_KeepsDataThatHasDiverged(t *testing.T) {
	t.Parallel()
	for _, diverged := range []bool{false, true} {
		d, err := Open(t.TempDir(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		stored := filepath.Join(d.Path(), StateDir, "CURRENT")
		_, err = d.Sub(StateDir)
		err = errors.Join(err, os.WriteFile(stored, nil, 0o600), d.SetRejoin(nil, false), d.SetLeft("", time.Now()))
		if diverged {
			err = errors.Join(err, d.SetDiverged(7))
		}
		if err := errors.Join(err, d.Close()); err != nil {
			t.Fatal(err)
		}
		again, err := Open(d.Path(), time.Now())
		if err == nil {
			again.Close()
		}
		if errors.Is(err, ErrLeft) != diverged {
			t.Errorf("diverged %t: Open returned %v, want ErrLeft only for a node that has diverged", diverged, err)
		}
		if _, err := os.Stat(stored); (err == nil) != diverged {
			t.Errorf("diverged %t: the state's file gives %v, want it kept only for a node that has diverged", diverged, err)
		}
	}
}
