package backupfile_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"sluice/limiter/base/longtest"
	"sluice/raftfsm"
	"sluice/raftfsm/backupfile"
	"sluice/raftfsm/state"
)

// snapshot is that of a state with one of everything.
func snapshot(t testing.TB) []byte {
	t.Helper()
	data, err := os.ReadFile("../testdata/snapshots/v1.snap")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func header(t testing.TB) backupfile.Header {
	t.Helper()
	h, err := raftfsm.ReadSnapshotHeader(bytes.NewReader(snapshot(t)))
	if err != nil {
		t.Fatal(err)
	}
	return backupfile.Header{
		Cluster: "test", ClusterID: h.ClusterID, NodeID: "nod_1", Index: h.Index, Term: h.Term,
		CreatedAt: time.Unix(1_700_000_000, 0).UTC(), Version: "1.2.3",
	}
}

func write(t testing.TB, recipients []age.Recipient) []byte {
	t.Helper()
	var out bytes.Buffer
	err := backupfile.Write(&out, header(t), recipients, func(w io.Writer) error {
		_, err := w.Write(snapshot(t))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func newKey(t testing.TB) (secret, public backupfile.Key) {
	t.Helper()
	text, line, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, content := range map[string]string{"secret": text, "public": "# of somebody\n\n" + line + "\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if secret, err = backupfile.ReadKeyFile(filepath.Join(dir, "secret")); err != nil {
		t.Fatal(err)
	}
	if public, err = backupfile.ReadKeyFile(filepath.Join(dir, "public")); err != nil {
		t.Fatal(err)
	}
	if len(secret.Identities) != 1 || len(secret.Recipients) != 1 || len(public.Identities) != 0 || len(public.Recipients) != 1 {
		t.Fatalf("keys: %d %d %d %d", len(secret.Identities), len(secret.Recipients), len(public.Identities), len(public.Recipients))
	}
	return secret, public
}

func TestBackup_ReadsWhatWasWritten(t *testing.T) {
	t.Parallel()
	secret, public := newKey(t)
	for _, test := range []struct {
		name       string
		recipients []age.Recipient
		identities []age.Identity
	}{{"plain", nil, nil}, {"encrypted", public.Recipients, secret.Identities}, {"plain, with a key", nil, secret.Identities}} {
		data := write(t, test.recipients)
		if leaks := bytes.Contains(data, []byte("ada@example.org")); leaks != (test.recipients == nil) {
			t.Errorf("%s: readable without the key: %v", test.name, leaks)
		}
		b, err := backupfile.Open(bytes.NewReader(data), test.identities)
		if err != nil {
			t.Fatalf("%s: %v", test.name, err)
		}
		got, err := io.ReadAll(b)
		if err != nil || b.Finish() != nil || !bytes.Equal(got, snapshot(t)) {
			t.Errorf("%s: %v, %v", test.name, err, b.Finish())
		}
		want := header(t)
		want.Encryption = b.Header.Encryption
		if b.Header != want || b.Header.Encrypted() != (test.recipients != nil) {
			t.Errorf("%s: header %+v", test.name, b.Header)
		}
		_, contents, err := backupfile.Inspect(bytes.NewReader(data), test.identities)
		if err != nil || contents.Secrets == nil || contents.Sections[0].Records != 1 {
			t.Errorf("%s: %+v, %v", test.name, contents, err)
		}
	}
}

// Every byte of a backup counts, and so does its end.
func TestBackup_RefusesDamage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	secret, _ := newKey(t)
	for name, recipients := range map[string][]age.Recipient{"plain": nil, "encrypted": secret.Recipients} {
		data := write(t, recipients)
		for i := range data {
			damaged := bytes.Clone(data)
			damaged[i] ^= 1
			_, _, err := backupfile.Inspect(bytes.NewReader(damaged), secret.Identities)
			if !errors.Is(err, backupfile.ErrDamaged) && !errors.Is(err, backupfile.ErrVersion) && !errors.Is(err, backupfile.ErrKey) {
				t.Fatalf("%s, byte %d of %d flipped: %v", name, i, len(data), err)
			}
			if recipients == nil {
				continue
			}
			// Without the key as well.
			if _, _, err := backupfile.Inspect(bytes.NewReader(damaged), nil); err == nil {
				t.Fatalf("%s, byte %d of %d flipped: taken without the key", name, i, len(data))
			}
		}
		for length := range data {
			if _, _, err := backupfile.Inspect(bytes.NewReader(data[:length]), secret.Identities); !errors.Is(err, backupfile.ErrDamaged) {
				t.Fatalf("%s, %d of %d bytes: %v", name, length, len(data), err)
			}
		}
		if _, _, err := backupfile.Inspect(bytes.NewReader(append(bytes.Clone(data), 0)), secret.Identities); !errors.Is(err, backupfile.ErrDamaged) {
			t.Errorf("%s, a byte more: %v", name, err)
		}
	}
}

func TestBackup_Keys(t *testing.T) {
	t.Parallel()
	secret, _ := newKey(t)
	other, _ := newKey(t)
	data := write(t, secret.Recipients)
	if _, err := backupfile.Open(bytes.NewReader(data), nil); !errors.Is(err, backupfile.ErrKeyNeeded) {
		t.Errorf("without a key: %v", err)
	}
	if _, err := backupfile.Open(bytes.NewReader(data), other.Identities); !errors.Is(err, backupfile.ErrKey) {
		t.Errorf("another key: %v", err)
	}
	h, contents, err := backupfile.Inspect(bytes.NewReader(data), nil)
	if err != nil || h.ClusterID != "cluster_golden" || contents.Sections != nil {
		t.Errorf("without a key: %+v, %+v, %v", h, contents, err)
	}
	// Another format version, however the rest looks.
	foreign := bytes.Clone(data)
	foreign[9]++
	if _, _, err := backupfile.Inspect(bytes.NewReader(foreign), secret.Identities); !errors.Is(err, backupfile.ErrVersion) {
		t.Errorf("another version: %v", err)
	}
}

func TestReadKeyFile_Mistakes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, test := range map[string]struct{ text, want string }{
		"empty":     {"# nothing\n", "holds no key"},
		"other":     {"# c\nslsec_abcdef\n", "line 2 is not an age key"},
		"cut":       {"AGE-SECRET-KEY-1QQQQQQ\n", "line 1 is a damaged age key"},
		"malformed": {"age1qqqqqqqqqq\n", "line 1 is not an age key"},
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(test.text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := backupfile.ReadKeyFile(path)
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "QQQQQQ") || strings.Contains(err.Error(), "abcdef") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := backupfile.ReadKeyFile(filepath.Join(dir, "absent")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
}

func FuzzInspect(f *testing.F) {
	f.Add(write(f, nil))
	text, _, err := backupfile.NewKey()
	if err != nil {
		f.Fatal(err)
	}
	path := filepath.Join(f.TempDir(), "key")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		f.Fatal(err)
	}
	key, err := backupfile.ReadKeyFile(path)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(write(f, key.Recipients))
	f.Fuzz(func(t *testing.T, data []byte) {
		h, _, err := backupfile.Inspect(bytes.NewReader(data), key.Identities)
		if err != nil {
			return
		}
		// What is taken must restore.
		b, err := backupfile.Open(bytes.NewReader(data), key.Identities)
		if err != nil {
			t.Fatal(err)
		}
		fsm, err := raftfsm.Open(raftfsm.Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Fatal: func(err error) { t.Fatalf("%+v: %v", h, err) }})
		if err != nil {
			t.Fatal(err)
		}
		defer fsm.Close()
		if err := fsm.Restore(io.NopCloser(b)); err != nil {
			t.Fatal(err)
		}
	})
}

// withUnknownRecord returns a backup of a level. A record of an unknown kind precedes the level's own.
func withUnknownRecord(t *testing.T, level uint64) []byte {
	t.Helper()
	value, err := state.Marshal(state.ClusterLevel{Level: level})
	if err != nil {
		t.Fatal(err)
	}
	data := append([]byte("SLUICEFS\x00\x01"), make([]byte, 8+8+1)...)
	for _, key := range []byte("!v") {
		data = append(data, 1, 0, 1, key)
		data = append(binary.BigEndian.AppendUint32(data, uint32(len(value))), value...)
	}
	data = binary.BigEndian.AppendUint64(append(data, 0), 2)
	sum := sha256.Sum256(data)
	var out bytes.Buffer
	err = backupfile.Write(&out, header(t), nil, func(w io.Writer) error {
		_, err := w.Write(append(data, sum[:]...))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestInspect_NamesAHigherLevel(t *testing.T) {
	t.Parallel()
	newer := withUnknownRecord(t, state.Level+1)
	_, _, err := backupfile.Inspect(bytes.NewReader(newer), nil)
	want := fmt.Sprintf(`it has level %d, and this program reads levels up to %d: use Sluice "1.2.3"`, state.Level+1, state.Level)
	if !errors.Is(err, backupfile.ErrVersion) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want ErrVersion with %q", err, want)
	}
	for name, data := range map[string][]byte{"cut off": newer[:len(newer)-1], "of this level": withUnknownRecord(t, state.Level)} {
		if _, _, err := backupfile.Inspect(bytes.NewReader(data), nil); !errors.Is(err, backupfile.ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", name, err)
		}
	}
}
