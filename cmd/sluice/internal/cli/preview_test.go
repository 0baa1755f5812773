package cli_test

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/datadir"
	"sluice/node/nodetest"
	"sluice/node/secret"
	"sluice/raftfsm/backupfile"
	"sluice/raftfsm/state"
)

// harmless is a command line that must change nothing. Words in capitals stand for what [newWitness] has made.
type harmless struct {
	line string
	code int
	says string
}

// previews has the cases of each function that previews a change, or asks before it. They run on a terminal, whose user says no.
// With YES before the command, the user agrees to the first question.
var previews = map[string][]harmless{
	"accountcli.orgDeleteCommand.Run":             {{"org delete ORG", cli.ExitUsage, "add --yes"}},
	"accountcli.orgDisableCommand.Run":            {{"org disable SELLER", cli.ExitFailed, "It is a seller"}},
	"accountcli.ownerDeleteCommand.Run":           {{"owner delete ORG acme", cli.ExitFailed, "Delete the owner?"}},
	"accountcli.userDeleteCommand.Run":            {{"user delete bob", cli.ExitUsage, "add --yes"}},
	"accountcli.userDisableCommand.Run":           {{"user disable dee", cli.ExitFailed, "Why do you disable dee?"}},
	"accountcli.userDisableCommand.confirmChange": {{"user disable cyd --keep-seller-keys", cli.ExitFailed, "Continue?"}},
	"accountcli.userPasswordCommand.Run":          {{"user set-password ada --revoke-keys", cli.ExitFailed, "Continue?"}},
	"adminclient.Client.Announce":                 {{"key rotate ROTATED", cli.ExitFailed, "Rotate the key again?"}},
	"adminclient.Client.sendAndAsk": {
		{"YES settings apply --prune NEWEST", cli.ExitFailed, "Raise the level?"},
	},
	"backupcli.ImportCommand.Run":         {{"import --dry-run LINES", cli.ExitDone, "1 users and 1 keys would be added"}},
	"backupcli.RestoreCommand.ask":        {{"restore BACKUP --force --yes-replace CLUSTER", cli.ExitFailed, "Restore the backup?"}},
	"keycli.keyClient.confirmAll":         {{"key revoke --organization ORG", cli.ExitFailed, "Revoke them?"}},
	"keycli.keyClient.confirmDescendants": {{"key revoke KEY", cli.ExitFailed, "Revoke it?"}},
	"keycli.keyVerifyCommand.Run":         {{"key verify SECRET", cli.ExitDone, "valid"}},
	"limitcli.change": {
		{"settings diff SETTINGS", cli.ExitDone, "ipv6_prefix"},
		{"settings apply SETTINGS", cli.ExitFailed, "and apply this"},
		{"settings rollback 0", cli.ExitFailed, "Bring version 0 back"},
	},
	"limitcli.limitsRestoreCommand.Run": {{"limits restore --remove-dead", cli.ExitDone, "othing was changed"}},
	"probecli.Command.readKey":          {{"probe http://site.invalid --key SECRET", cli.ExitUsage, "allow it with --yes"}},
	recoverCommand:                      {{"cluster recover --config CONFIG", cli.ExitDone, "Nothing was changed"}},
}

// recoverCommand needs a stopped node.
const recoverCommand = "nodecli.RecoverCommand.Run"

// previewPlumbing are the functions that only pass --yes or a question on.
var previewPlumbing = []string{
	"adminclient.CallerFlags.As", "adminclient.Client.Confirm", "adminclient.Flags.Client", "limitcli.needAnswer",
}

// refusals would first store the default organization, if they had anything to do. They run without a terminal.
var refusals = []harmless{
	{"user set-email bob ada@example.com", cli.ExitFailed, "taken"},
	{"user set-email bob ada@example.com --verified", cli.ExitFailed, "taken"},
	{"user create ada other@example.com --verified", cli.ExitFailed, "taken"},
	{"member add ORG ada", cli.ExitFailed, "member"},
	{"member remove ORG ada", cli.ExitFailed, "owner"},
	{"org delete ORG --yes", cli.ExitFailed, "personal"},
	{"org disable default", cli.ExitFailed, "cannot be disabled"},
	{"org enable ORG", cli.ExitDone, "enabled"},
	{"member add default bob --note LONG", cli.ExitUsage, "note"},
	{"org rename default Shop --note LONG", cli.ExitUsage, "note"},
	{"import TAKEN", cli.ExitFailed, "another organization"},
	{"import EXPORT", cli.ExitDone, "0 users and 0 keys added"},
	{"restore BACKUP", cli.ExitFailed, "--force"},
}

func signOfPreview(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.Ident:
		return slices.Contains([]string{"Yes", "DryRun", "Confirm"}, node.Name)
	case *ast.SelectorExpr:
		return types.ExprString(node) == "shell.Ask"
	}
	return false
}

// A function that reads --yes or --dry-run, or asks a question, needs a case in previews.
func TestPreviews_AllHaveACase(t *testing.T) {
	t.Parallel()
	paths, err := filepath.Glob("../*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			function, ok := declaration.(*ast.FuncDecl)
			if !ok || function.Body == nil {
				continue
			}
			name := file.Name.Name + "."
			if function.Recv != nil {
				name += strings.TrimPrefix(types.ExprString(function.Recv.List[0].Type), "*") + "."
			}
			for node := range ast.Preorder(function.Body) {
				if signOfPreview(node) {
					found[name+function.Name.Name] = true
				}
			}
		}
	}
	for name := range found {
		if len(previews[name]) == 0 && !slices.Contains(previewPlumbing, name) {
			t.Errorf("%s has a preview or a question: add a case to previews", name)
		}
	}
	for name := range previews {
		if !found[name] {
			t.Errorf("%s has no preview: remove its cases", name)
		}
	}
}

func TestPreviewsAndRefusals_ChangeNothing(t *testing.T) {
	t.Parallel()
	w := newWitness(t)
	for name, cases := range previews {
		if name != recoverCommand {
			w.check(cases, true, w.running)
		}
	}
	w.check(refusals, false, w.running)

	// The witness does see a change, and the steps that were withheld come with the first command that needs them.
	before := w.running()
	w.must("member add default bob")
	w.must("settings apply --yes --prune NEWEST")
	if got := nodetest.Changed(before, w.running()); !slices.Contains(got, "level") || !slices.Contains(got, "organizations") {
		t.Errorf("a command that works has changed %q, want the level and the organizations among them", got)
	}

	w.cluster.Stop(0)
	dir := w.cluster.Members[0].Dir
	nodetest.WriteFiles(t, map[string][]byte{filepath.Join(dir, datadir.RaftDir, "log.db.new"): []byte("what a crash has left")})
	w.check(previews[recoverCommand], true, func() map[string]string { return nodetest.Files(t, dir, nil) })
}

// witness runs commands at a node whose level can still rise, and whose default organization is not stored yet.
type witness struct {
	t       *testing.T
	cluster *nodetest.Cluster
	dir     string            // of the commands' files
	words   map[string]string // for the words in capitals
}

func newWitness(t *testing.T) *witness {
	w := &witness{t: t, cluster: upgradedCluster(t), dir: t.TempDir()}
	m := w.cluster.Members[0]
	ada := nodetest.SignUp(t, m, "ada")
	nodetest.SignUp(t, m, "bob")
	nodetest.SignUp(t, m, "cyd")
	var key struct{ ID, Key string }
	keys, body := nodetest.PublicURL(m)+"/api/v1/api-keys", map[string]any{"name": "k", "organization_id": ada.Org, "scopes": []string{"*"}}
	nodetest.Exchange(t, "POST", keys, ada.Token, body, &key, http.StatusCreated)
	body["owner"] = "acme"
	var rotated struct{ ID string }
	nodetest.Exchange(t, "POST", keys, key.Key, body, &rotated, http.StatusCreated)
	dee := nodetest.SignUp(t, m, "dee")
	nodetest.Exchange(t, "POST", keys, dee.Token, map[string]any{"name": "k", "organization_id": dee.Org}, new(struct{}), http.StatusCreated)
	status, err := nodetest.ClusterStatus(m)
	if err != nil {
		t.Fatal(err)
	}
	w.words = map[string]string{
		"ORG": ada.Org, "KEY": key.ID, "ROTATED": rotated.ID, "SECRET": key.Key, "CLUSTER": status.ClusterID, "LONG": strings.Repeat("n", 2000),
		"SELLER": dee.Org,
	}
	write := func(word, text string) {
		w.words[word] = filepath.Join(w.dir, strings.ToLower(word))
		if err := os.WriteFile(w.words[word], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w.must("org set-seller " + dee.Org)
	w.must("user disable cyd")
	w.must("key rotate ROTATED --grace 1h")
	const keyLine = `{"type":"api_key","name":"k","organization_id":"` + state.DefaultOrgID + `","key":%q}` + "\n"
	write("LINES", `{"type":"user","username":"eve","email":"eve@example.com"}`+"\n"+fmt.Sprintf(keyLine, strings.Repeat("legacy", 8)))
	write("TAKEN", fmt.Sprintf(keyLine, key.Key))
	write("BACKUP", string(nodetest.TakeBackup(t, m, "")))
	write("EXPORT", w.must("backup export BACKUP --organization ORG"))
	write("SETTINGS", "limits.anonymous.limit = 1234\n")
	w.must("settings apply --yes SETTINGS")
	write("SETTINGS", "limits.ipv6_prefix = 56\n")
	write("NEWEST", newestSettings)
	write("CONFIG", fmt.Sprintf("data_dir = %q\ninitial_members = [%[2]q]\npeer.listen = %[2]q\nsecrets.cluster = %q\nsecrets.key = %q\n",
		m.Dir, m.Config.Peer.Listen, secret.New(), secret.New()))
	nodetest.ContentHash(t, m) // it waits for what a new leader writes by itself
	return w
}

func (w *witness) run(line string, terminal bool) (stdout, stderr string, code int) {
	typed := "n\n"
	line, agrees := strings.CutPrefix(line, "YES ")
	if agrees {
		typed = "y\nn\n"
	}
	args := strings.Fields(line)
	for i, word := range args {
		if value, ok := w.words[word]; ok {
			args[i] = value
		}
	}
	var out, errs strings.Builder
	env := shell.Env{Stdin: iotest.OneByteReader(strings.NewReader(typed)), Terminal: terminal, Stdout: &out, Stderr: &errs}
	if m := w.cluster.Members[0]; m.Node != nil {
		env.Variables = []string{"SLUICE_ADMIN=http://" + m.Node.AdminAddr().String()}
	}
	code = cli.Run(w.t.Context(), args, env)
	return out.String(), errs.String(), code
}

func (w *witness) must(line string) (stdout string) {
	w.t.Helper()
	stdout, stderr, code := w.run(line, false)
	if code != cli.ExitDone {
		w.t.Fatalf("%s: code %d, %s", line, code, stderr)
	}
	return stdout
}

// check runs the cases, and compares what look returns before and after each.
func (w *witness) check(cases []harmless, terminal bool, look func() map[string]string) {
	w.t.Helper()
	for _, c := range cases {
		before, files := look(), nodetest.Files(w.t, w.dir, nil)
		if stdout, stderr, code := w.run(c.line, terminal); code != c.code || !strings.Contains(stdout+stderr, c.says) {
			w.t.Errorf("%s: code %d, %q; want %d, %q", c.line, code, stdout+stderr, c.code, c.says)
		}
		changed := slices.Concat(nodetest.Changed(before, look()), nodetest.Changed(files, nodetest.Files(w.t, w.dir, nil)))
		if len(changed) > 0 {
			w.t.Errorf("%s has changed %q", c.line, changed)
		}
	}
}

// running returns the level, the sections of the state, and the node's files. It leaves out what a running node changes by itself.
func (w *witness) running() map[string]string {
	m := w.cluster.Members[0]
	seen := nodetest.Files(w.t, m.Dir, func(path string) bool {
		stores := []string{datadir.RaftDir, datadir.StateDir, datadir.LimiterDir, datadir.UsageDir}
		return slices.Contains(stores, path) || strings.Contains(path, ".json")
	})
	delete(seen, datadir.RestoreDir) // it stays, but its files must not
	status, err := nodetest.ClusterStatus(m)
	if err != nil {
		w.t.Fatal(err)
	}
	seen["level"] = fmt.Sprint(status.Level)
	var contents backupfile.Summary
	nodetest.Exchange(w.t, "GET", nodetest.AdminURL(m)+"/contents", "", nil, &contents, http.StatusOK)
	for _, section := range contents.Sections {
		if !slices.Contains([]string{"audit_events", "key_usage", "usage_pages"}, section.Name) {
			seen[section.Name] = fmt.Sprint(section)
		}
	}
	return seen
}

func TestCutResponse_SaysThatAChangeWasSent(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusOK, http.StatusServiceUnavailable} {
		address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			w.WriteHeader(status)
		})
		for line, sent := range map[string]bool{"user disable ada": true, "user show ada": false} {
			stderr, code := runTyping(t.Context(), address, line, nil)
			if code != cli.ExitFailed || strings.Contains(stderr, "may still take effect") != sent {
				t.Errorf("%s, after a %d: code %d, %q; want a failure, and a warning: %t", line, status, code, stderr, sent)
			}
		}
	}
}

// A command that is interrupted cannot know what the node has done with its request, and says so.
func TestInterrupt_SaysThatAChangeWasSent(t *testing.T) {
	t.Parallel()
	for line, sent := range map[string]bool{"user disable ada": true, "user show ada": false, "key verify secret": false} {
		ctx, interrupt := context.WithCancel(t.Context())
		address := clitest.Listener(t, func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
			interrupt()
			<-r.Context().Done()
		})
		stderr, code := runTyping(ctx, address, line, nil)
		if code != cli.ExitFailed || strings.Contains(stderr, "may still take effect") != sent {
			t.Errorf("%s: code %d, %q; want a failure, and a warning: %t", line, code, stderr, sent)
		}
	}
}
