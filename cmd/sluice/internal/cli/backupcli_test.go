package cli_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/nodetest"
	"sluice/raftfsm/backupfile"
)

// goldenBackup is a backup of a state with one user.
func goldenBackup(t *testing.T, change func(*backupfile.Header), keyFiles ...string) []byte {
	t.Helper()
	snapshot, err := os.ReadFile("../../../../raftfsm/testdata/snapshots/v1.snap")
	if err != nil {
		t.Fatal(err)
	}
	index, term := binary.BigEndian.Uint64(snapshot[10:]), binary.BigEndian.Uint64(snapshot[18:])
	h := backupfile.Header{Cluster: "c", ClusterID: "cluster_golden", NodeID: "nod_a", Index: index, Term: term, CreatedAt: time.Unix(1_700_000_000, 0).UTC(), Version: "1"}
	if change != nil {
		change(&h)
	}
	var key backupfile.Key
	for _, file := range keyFiles {
		if key, err = backupfile.ReadKeyFile(file); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	if err := backupfile.Write(&out, h, key.Recipients, func(w io.Writer) error { _, err := w.Write(snapshot); return err }); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func keyFile(t *testing.T) string {
	t.Helper()
	stdout, stderr, code := clitest.Run(t, nil, "backup", "key")
	if code != cli.ExitDone || !strings.HasPrefix(stdout, "# public key: age1") {
		t.Fatalf("code %d, %s%s", code, stdout, stderr)
	}
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, []byte(stdout), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestBackup_WritesAndVerifies(t *testing.T) {
	t.Parallel()
	key, other := keyFile(t), keyFile(t)
	data := goldenBackup(t, nil, key)
	queries := make(chan string, 1)
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		queries <- r.URL.RawQuery
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Write(data)
	})
	path := filepath.Join(t.TempDir(), "b")
	stdout, stderr, code := clitest.Run(t, nil, "backup", path, "--admin", address, "--key-file", key)
	if code != cli.ExitDone || !strings.Contains(stdout, "cluster c (cluster_golden) at index") || strings.Contains(stderr, "\r") {
		t.Fatalf("code %d, %q%q", code, stdout, stderr)
	}
	if q := <-queries; !strings.HasPrefix(q, "recipient=age1") {
		t.Errorf("asked %s", q)
	}
	if written, err := os.ReadFile(path); err != nil || !bytes.Equal(written, data) {
		t.Errorf("written: %v", err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	if _, stderr, code := clitest.Run(t, nil, "backup", path, "--admin", address); code != cli.ExitUsage || !strings.Contains(stderr, "exists") {
		t.Errorf("a file that exists: code %d, %s", code, stderr)
	}
	if stdout, stderr, code := clitest.Run(t, nil, "backup", "-", "--admin", address); code != cli.ExitDone || stdout != string(data) {
		t.Errorf("to standard output: code %d, %s", code, stderr)
	} else if q := <-queries; q != "" {
		t.Errorf("asked %s", q)
	}

	stdout, stderr, code = clitest.Run(t, nil, "backup", "verify", path, "--key-file", key, "--output", "json")
	var got struct{ Contents *backupfile.Summary }
	if err := json.Unmarshal([]byte(stdout), &got); err != nil || code != cli.ExitDone || got.Contents == nil || got.Contents.Sections[0].Records != 1 || len(got.Contents.ContentHash) != 64 {
		t.Errorf("verify: code %d, %v, %s%s", code, err, stdout, stderr)
	}
	if stdout, _, code := clitest.Run(t, nil, "backup", "verify", path); code != cli.ExitDone || !strings.Contains(stdout, "without --key-file") {
		t.Errorf("verify without the key: code %d, %s", code, stdout)
	}
	if _, stderr, code := clitest.Run(t, nil, "backup", "verify", path, "--key-file", other); code != cli.ExitFailed || !strings.Contains(stderr, "another key") {
		t.Errorf("verify with another key: code %d, %s", code, stderr)
	}
	data[len(data)/2] ^= 1
	broken := filepath.Join(t.TempDir(), "broken")
	if _, stderr, code := clitest.Run(t, nil, "backup", broken, "--admin", address); code != cli.ExitFailed || !strings.Contains(stderr, "damaged backup") {
		t.Errorf("a damaged answer: code %d, %s", code, stderr)
	}
	if list, err := os.ReadDir(filepath.Dir(broken)); err != nil || len(list) != 0 {
		t.Errorf("left behind: %v, %v", list, err)
	}
}

func TestBackup_Usage(t *testing.T) {
	t.Parallel()
	key := keyFile(t)
	public := filepath.Join(t.TempDir(), "public")
	text, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(strings.TrimPrefix(string(text), "# public key: "), "\n")
	if err := os.WriteFile(public, []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"backup"}, "name a file"},
		{[]string{"backup", "a", "--out", "b"}, "not both"},
		{[]string{"backup", "a", "--key-file", public + "x"}, "--key-file"},
		{[]string{"backup", "verify", "a", "--key-file", public}, "only public keys"},
	} {
		if stdout, stderr, code := clitest.Run(t, nil, test.args...); code != cli.ExitUsage || !strings.Contains(stderr, test.want) {
			t.Errorf("%v: code %d, %s%s", test.args, code, stdout, stderr)
		}
	}
}

// restoreCall is a restore whose body is a whole backup.
type restoreCall struct {
	query string
	body  []byte
}

// restoreListener answers restores. Like a node, it does nothing if the checksum is wrong. It is unready when first asked.
func restoreListener(t *testing.T) (address string, calls <-chan restoreCall) {
	t.Helper()
	whole := make(chan restoreCall, 1)
	var asked atomic.Int64
	return clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			if asked.Add(1) == 1 {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			return
		}
		if r.Method != http.MethodPost || r.URL.Path != "/v1/restore" || r.Header.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("called %s %s", r.Method, r.URL)
		}
		body, err := io.ReadAll(r.Body)
		if err == nil {
			_, err = backupfile.Check(bytes.NewReader(body))
		}
		if err != nil {
			w.WriteHeader(http.StatusUnprocessableEntity)
			return
		}
		whole <- restoreCall{r.URL.RawQuery, body}
		io.WriteString(w, `{"cluster_id":"clu_new","contents":{"content_hash":"abc"}}`)
	}), whole
}

func TestRestore_WaitsForANewNode(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(file, goldenBackup(t, nil), 0o600); err != nil {
		t.Fatal(err)
	}
	address, _ := restoreListener(t)
	_, stderr, code := clitest.Run(t, nil, "restore", file, "--admin", address)
	if want := "waiting for the node"; code != cli.ExitDone || !strings.Contains(stderr, want) {
		t.Errorf("got code %d and %q, want 0 and %q", code, stderr, want)
	}
}

func TestRestore_SendsOnlyWholeBackups(t *testing.T) {
	t.Parallel()
	key, other := keyFile(t), keyFile(t)
	sealed := filepath.Join(t.TempDir(), "sealed")
	if err := os.WriteFile(sealed, goldenBackup(t, nil, key), 0o600); err != nil {
		t.Fatal(err)
	}
	address, calls := restoreListener(t)
	stdout, stderr, code := clitest.Run(t, nil, "restore", sealed, "--admin", address, "--key-file", key, "--force", "--yes-replace", "clu_new", "--revoke-sessions")
	if code != cli.ExitDone || !strings.Contains(stdout, "clu_new now has") || !strings.Contains(stdout, "content hash abc") {
		t.Fatalf("code %d, %s%s", code, stdout, stderr)
	}
	if !strings.Contains(stdout, "too old to have the counts of quotas") {
		t.Errorf("no warning about quotas: %s", stdout)
	}
	got := <-calls
	if got.query != "replace=clu_new&revoke_sessions=true" {
		t.Errorf("asked %s", got.query)
	}
	// What went out is the same backup, for anybody to read.
	h, contents, err := backupfile.Inspect(bytes.NewReader(got.body), nil)
	if err != nil || h.Encrypted() || h.NodeID != "nod_a" || contents.Secrets == nil {
		t.Errorf("sent %+v, %v", h, err)
	}

	broken := filepath.Join(t.TempDir(), "broken")
	data := goldenBackup(t, nil)
	data[len(data)-40] ^= 1
	if err := os.WriteFile(broken, data, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{broken}, cli.ExitFailed, "damaged backup"},
		{[]string{sealed}, cli.ExitFailed, "its key is needed"},
		{[]string{sealed, "--key-file", other}, cli.ExitFailed, "another key"},
		{[]string{sealed, "--key-file", key, "--force"}, cli.ExitUsage, "must be used together"},
		{[]string{sealed, "--key-file", key, "--yes-replace", "x"}, cli.ExitUsage, "must be used together"},
		{[]string{sealed, "--key-file", "-"}, cli.ExitUsage, "on standard input too"},
		{[]string{}, cli.ExitUsage, "name a file"},
	} {
		_, stderr, code := clitest.Run(t, nil, append([]string{"restore", "--admin", address}, test.args...)...)
		if code != test.code || !strings.Contains(stderr, test.want) {
			t.Errorf("%v: code %d, %s", test.args, code, stderr)
		}
		select {
		case <-calls:
			t.Errorf("%v: a whole backup was sent", test.args)
		default:
		}
	}
}

func TestRestore_FromPipe(t *testing.T) {
	t.Parallel()
	key := keyFile(t)
	keyText, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}
	plain, sealed := goldenBackup(t, nil), goldenBackup(t, nil, key)
	wrongSum := bytes.Clone(sealed)
	wrongSum[len(wrongSum)-1] ^= 1 // all that decrypts is right
	address, calls := restoreListener(t)
	for name, test := range map[string]struct {
		stdin    []byte
		terminal bool
		keyFile  string
		code     int
		want     string // in standard error
	}{
		"plain":                  {stdin: plain},
		"key in a file":          {stdin: sealed, keyFile: key},
		"key first":              {stdin: slices.Concat(keyText, sealed), keyFile: "-"},
		"key without a line end": {stdin: slices.Concat(bytes.TrimSpace(keyText), sealed), keyFile: "-"},
		"key last":               {stdin: slices.Concat(sealed, keyText), keyFile: "-", code: cli.ExitUsage, want: "the key file first"},
		"cut off":                {stdin: plain[:len(plain)-1], code: cli.ExitFailed, want: "standard input: damaged backup"},
		"wrong checksum":         {stdin: wrongSum, keyFile: key, code: cli.ExitFailed, want: "does not match: nothing was changed"},
		"empty":                  {code: cli.ExitUsage, want: "standard input is empty"},
		"terminal":               {stdin: plain, terminal: true, code: cli.ExitUsage, want: "standard input is a terminal"},
	} {
		args := []string{"restore", "-", "--admin", address, "--force", "--yes-replace", "clu_new"}
		if test.keyFile != "" {
			args = append(args, "--key-file", test.keyFile)
		}
		var stderr bytes.Buffer
		env := shell.Env{Stdin: iotest.HalfReader(bytes.NewReader(test.stdin)), Terminal: test.terminal, Stdout: io.Discard, Stderr: &stderr}
		if code := cli.Run(t.Context(), args, env); code != test.code || !strings.Contains(stderr.String(), test.want) {
			t.Errorf("%s: code %d and %q, want %d and %q", name, code, &stderr, test.code, test.want)
		}
		var got, want []byte
		select {
		case call := <-calls:
			got = call.body
		default:
		}
		if test.code == cli.ExitDone {
			want = plain
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s: the node got a whole body of %d bytes, want the %d of the decrypted backup", name, len(got), len(want))
		}
	}
}

func TestRestore_SaysWhatItLoses(t *testing.T) {
	t.Parallel()
	m := nodetest.Start(t, 1, nodetest.WithConfig(nodetest.Generous)).Members[0]
	operator := []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	file := filepath.Join(t.TempDir(), "backup")
	runCommandSteps(t, []commandStep{
		{operator, "key create old", 0, "^sk_"},
		{operator, "backup " + file, 0, "not encrypted"},
		{operator, "key rotate old", 0, "^sk_"},
		{operator, "key create first", 0, "^sk_"},
		{operator, "key create second", 0, "^sk_"},
		{operator, "cluster rotate-signing-key", 0, "signs from"},
		{operator, "restore " + file, 1, `undoes every change\D*sluice backup export\D*--force --yes-replace clu_`},
	})
	secrets, err := m.Node.State().ClusterSecrets()
	if err != nil {
		t.Fatal(err)
	}
	restore := func(answer string, wantCode int, want string) {
		t.Helper()
		var out bytes.Buffer
		env := shell.Env{Variables: operator, Stdin: strings.NewReader(answer), Terminal: answer != "", Stdout: &out, Stderr: &out}
		code := cli.Run(t.Context(), []string{"restore", file, "--force", "--yes-replace", secrets.ClusterID}, env)
		if code != wantCode || !regexp.MustCompile(want).Match(out.Bytes()) {
			t.Errorf("with the answer %q: code %d, want %d and %s in\n%s", answer, code, wantCode, want, &out)
		}
	}
	restore("n\n", cli.ExitFailed, `(?s)undoes every change\D*\[y/N\].*nothing was changed`)
	restore("y\n", cli.ExitDone, `(?s)\[y/N\].*since the backup is lost.*keeps its own signing keys`)
	restore("", cli.ExitDone, "^! every change since the backup is lost")
	runCommandSteps(t, []commandStep{{operator, "audit --event cluster.restored", 0, "2 keys, 1 rotation"}})
	if keys, err := m.Node.State().SigningKeys(); len(keys) != 2 {
		t.Errorf("the cluster has %d signing keys, %v; want the retired one and its successor", len(keys), err)
	}
}
