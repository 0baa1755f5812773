package cli_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/backupfile"
)

// nodeWithKey starts a single node that can open the backups of every other such node.
func nodeWithKey(t *testing.T, change func(*config.Config)) operatorAt {
	t.Helper()
	return operatorAt{t, nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Secrets.Key = "the one key of the nodes in these tests"
		change(cfg)
	})).Members[0]}
}

// backUp creates a key, and returns it with a backup.
func (o operatorAt) backUp(flags string) (file, secret string) {
	o.t.Helper()
	_, secret = o.createKey("k")
	file = filepath.Join(o.t.TempDir(), "b")
	o.must("backup " + file + flags)
	return file, secret
}

func TestRestore_NamesTheSettingsThatDiffer(t *testing.T) {
	t.Parallel()
	old := nodeWithKey(t, func(cfg *config.Config) { cfg.Auth.Registration, cfg.RoutesDefault = "closed", "allow" })
	old.applySettings(plainRoute + "\nlimits.user.limit = 7") // these return with the backup
	file, secret := old.backUp(" --stale")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	const want = "when the backup was made: auth.registration, routes_default. "

	o := nodeWithKey(t, func(*config.Config) {})
	address := o.m.Node.AdminAddr().String()
	preview, _ := nodetest.SendBackup(t, o.m, "?dry_run=true", data, http.StatusOK)
	if diff := cmp.Diff([]string{"auth.registration", "routes_default"}, preview.DifferingSettings); diff != "" {
		t.Errorf("the dry run (-want +got):\n%s", diff)
	}
	if asked, code := runTyping(t.Context(), address, "restore "+file, strings.NewReader("n\n")); code != cli.ExitFailed || !strings.Contains(asked, want) {
		t.Errorf("on a terminal: got code %d and %q, want a question with %q", code, asked, want)
	}
	o.wantKeys(http.StatusUnauthorized, secret)

	var stderr strings.Builder
	env := shell.Env{Stdin: bytes.NewReader(data), Stdout: io.Discard, Stderr: &stderr}
	if code := cli.Run(t.Context(), []string{"restore", "-", "--yes", "--admin", address}, env); code != cli.ExitDone || strings.Count(stderr.String(), want) != 1 {
		t.Errorf("through a pipe: got code %d and %q, want %q once", code, stderr.String(), want)
	}
	o.wantKeys(http.StatusOK, secret)
	o.says(cli.ExitFailed, "restore "+file, want, "--force")
	o.says(cli.ExitDone, "restore --output json "+file+o.forced(), want, `"differing_settings"`)

	if got := old.says(cli.ExitDone, "restore "+file+old.forced()); strings.Contains(got, "other values") {
		t.Errorf("want no difference at the backup's own node, got\n%s", got)
	}
}

// The node sends the warning before its response, but only to a client that asks for that.
func TestRestore_WarnsEarlyOnRequest(t *testing.T) {
	t.Parallel()
	o := nodeWithKey(t, func(*config.Config) {})
	file, _ := nodeWithKey(t, func(cfg *config.Config) { cfg.RoutesDefault = "allow" }).backUp("")
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	replace := strings.Fields(o.forced())[2]
	for asks, want := range map[string]int{"1": http.StatusEarlyHints, "": http.StatusOK} {
		req := httptest.NewRequest(http.MethodPost, nodetest.AdminURL(o.m)+"/restore?replace="+replace, bytes.NewReader(data))
		req.Header = http.Header{"Content-Type": {"application/octet-stream"}, adminapi.OperatorHeader: {"1"}, adminapi.EarlyWarningsHeader: {asks}}
		responses := responsesTo(t, req)
		if first := responses[0]; first.status != want || !strings.Contains(first.warning, "routes_default") {
			t.Errorf("with %q: got %+v, want a %d with the warning first", asks, responses, want)
		}
	}
}

type warnedResponse struct {
	status  int
	warning string
}

// responsesTo returns the interim responses to a request, and then its final one.
func responsesTo(t *testing.T, req *http.Request) (responses []warnedResponse) {
	t.Helper()
	trace := &httptrace.ClientTrace{Got1xxResponse: func(status int, header textproto.MIMEHeader) error {
		responses = append(responses, warnedResponse{status, header.Get(adminapi.WarningHeader)})
		return nil
	}}
	req.RequestURI, req.Close = "", true
	res, err := http.DefaultClient.Do(req.WithContext(httptrace.WithClientTrace(nodetest.Context(t), trace)))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	return append(responses, warnedResponse{res.StatusCode, res.Header.Get(adminapi.WarningHeader)})
}

func TestRestore_PrintsAnEarlyWarningWithoutAResponse(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "b")
	nodetest.WriteFiles(t, map[string][]byte{file: goldenBackup(t, func(*backupfile.Header) {})})
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set(adminapi.WarningHeader, "asked with "+r.Header.Get(adminapi.EarlyWarningsHeader))
		w.WriteHeader(http.StatusEarlyHints)
		panic(http.ErrAbortHandler)
	})
	_, stderr, _ := clitest.Run(t, nil, "restore", file, "--force", "--yes-replace", "clu_1", "--admin", address)
	if want := "! asked with 1\n"; !strings.HasPrefix(stderr, want) {
		t.Errorf("got %q, want %q first", stderr, want)
	}
}

func TestRestore_WithoutAResponseTellsOfTheLevelAndHowToCheck(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "b")
	nodetest.WriteFiles(t, map[string][]byte{file: goldenBackup(t, func(*backupfile.Header) {})})
	address := clitest.Listener(t, func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		if r.Header.Get(adminapi.ProgressHeader) == "1" {
			w.Header().Set(adminapi.LevelRaisedHeader, "15")
			w.WriteHeader(http.StatusEarlyHints)
			w.WriteHeader(http.StatusEarlyHints)
		}
		panic(http.ErrAbortHandler)
	})
	_, stderr, _ := clitest.Run(t, nil, "restore", file, "--force", "--yes-replace", "clu_1", "--admin", address)
	for _, want := range []string{"has raised the cluster's level to 15", "may still take effect", "Repeat `sluice cluster contents`"} {
		if strings.Count(stderr, want) != 1 {
			t.Errorf("got %q, want %q once", stderr, want)
		}
	}
}
