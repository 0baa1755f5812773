package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/alecthomas/kong"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// changeNothing are the commands that change no cluster's data. A group stands for all its commands.
var changeNothing = []string{
	"audit", "backup export", "backup key", "backup make", "backup verify", "balance entries", "balance list", "balance show", "bench", "block list", "cert id", "cert new",
	"cluster add", "cluster contents", "cluster figures", "cluster keyring list", "cluster ready", "cluster status", "completion", "config",
	"console", "debug", "dev", "export", "hash-worker", "help", "init", "invitation list", "key list", "key names", "key periods", "key show",
	"key stats", "key usage", "key verify", "limits explain", "mail test", "member list", "node", "org list", "org show", "owner list", "owner show",
	"probe", "requests", "secret convert", "secret new", "secret status", "session list", "settings diff", "settings effects", "settings history",
	"settings show", "token check", "token revoked", "user list", "user show", "version", "webhook list", "why",
}

// harmlessEverywhere are the flags that select nothing, in any command. They choose whom to call, or say why.
var harmlessEverywhere = []string{"--admin", "--admin-ca", "--admin-cert", "--admin-key", "--config", "--url", "--output", "--note"}

// changing classifies the commands that change something.
//
// lines are command lines that send a change, with arguments before flags. FILE is a file. Each text that the command takes is
// emptied in each line, and must then be refused. harmless are the exceptions: their empty value selects no more than a value would.
// Such a value is stored as it is, has a narrow default, or is refused by the node.
var changing = map[string]struct {
	lines    []string
	harmless string
}{
	"balance clear":              {[]string{"bal_1"}, ""},
	"balance create":             {[]string{"org_1 credits"}, "--owner --key-id --check-key --refill --window --time-zone"},
	"balance grant":              {[]string{"bal_1 5 --reference r", "bal_1 --refund grt_1"}, "--reference"},
	"balance revoke":             {[]string{"bal_1 grt_1"}, ""},
	"block add":                  {[]string{"192.0.2.1"}, "--file"},
	"block remove":               {[]string{"192.0.2.1"}, "--file"},
	"cert renew":                 {[]string{"api.example.com"}, ""},
	"cluster demote":             {[]string{"a"}, ""},
	"cluster grow":               {nil, "--nodes --dir"},
	"cluster keyring install":    {nil, "--key-file"},
	"cluster keyring remove":     {[]string{"a"}, ""},
	"cluster keyring use":        {[]string{"a"}, ""},
	"cluster promote":            {[]string{"a"}, ""},
	"cluster recover":            {nil, "--dead-since"},
	"cluster remove":             {[]string{"a"}, ""},
	"cluster rotate-signing-key": {},
	"cluster transfer-leader":    {nil, "node"},
	"import":                     {[]string{"FILE"}, ""},
	"invitation accept":          {[]string{"org_1 --url URL"}, ""},
	"invitation decline":         {[]string{"org_1 --url URL"}, ""},
	"invitation withdraw":        {[]string{"org_1 ada"}, ""},
	"key create":                 {[]string{"a"}, "--scope --owner --metadata --network --window --time-zone"},
	"key disable":                {[]string{"key_1"}, ""},
	"key enable":                 {[]string{"key_1"}, ""},
	"key reinstate":              {[]string{"key_1", "--organization org_1 --since 1h"}, ""},
	"key restore":                {[]string{"key_1 --before 1h"}, ""},
	"key revoke":                 {[]string{"key_1", "--organization org_1"}, ""},
	"key rotate":                 {[]string{"key_1"}, ""},
	"key set-limit":              {[]string{"key_1 --limit 5"}, "--time-zone"},
	"key update":                 {[]string{"key_1 --name a"}, "--name --scope --owner --metadata --network --time-zone --clear"},
	"limits free":                {[]string{"org_1"}, ""},
	"limits reset":               {[]string{"key_1"}, ""},
	"limits restore":             {},
	"login":                      {[]string{"URL --username ada"}, "--username --organization --code"},
	"logout":                     {},
	"member add":                 {[]string{"org_1 ada"}, "--role"},
	"member remove":              {[]string{"org_1 ada"}, ""},
	"member set-role":            {[]string{"org_1 ada admin"}, ""},
	"org create":                 {[]string{"a"}, ""},
	"org delete":                 {[]string{"org_1 --yes"}, ""},
	"org rename":                 {[]string{"org_1 a"}, ""},
	"org set-overrides":          {[]string{"org_1 month=5", "org_1 --none"}, ""},
	"org set-plan":               {[]string{"org_1 pro"}, "plan"},
	"org disable":                {[]string{"org_1"}, ""},
	"org enable":                 {[]string{"org_1"}, ""},
	"org set-seller":             {[]string{"org_1"}, ""},
	"org transfer":               {[]string{"org_1 ada"}, ""},
	"owner delete":               {[]string{"org_1 acme", "acme"}, ""},
	"owner set":                  {[]string{"org_1 acme", "acme"}, "--name --plan --time-zone --metadata --override --clear"},
	"restore":                    {nil, "file --from --key-file --yes-replace"},
	"secret rotate":              {},
	"session end":                {[]string{"ses_1"}, ""},
	"settings apply":             {[]string{"FILE --yes"}, ""},
	"settings rollback":          {},
	"token revoke":               {[]string{"a.b.c", "--issuer i --subject s", "--issuer i --id j"}, "--issuer --subject"},
	"user create":                {[]string{"ada ada@example.com"}, ""},
	"user delete":                {[]string{"ada --yes"}, ""},
	"user disable":               {[]string{"ada"}, ""},
	"user enable":                {[]string{"ada"}, ""},
	"user reset-code":            {[]string{"ada"}, ""},
	"user set-email":             {[]string{"ada ada@example.com"}, ""},
	"user set-password":          {[]string{"ada"}, ""},
	"webhook skip":               {[]string{"a evt_1"}, ""},
	"webhook test":               {[]string{"a"}, ""},
}

// A script's unset variable must not make a command change more.
func TestEmptyValues_WidenNoCommand(t *testing.T) {
	t.Parallel()
	parser, err := cli.NewParser()
	if err != nil {
		t.Fatal(err)
	}
	r := newChangeCounter(t)
	seen := map[string]bool{}
	for _, command := range parser.Model.Leaves(false) {
		name := strings.TrimPrefix(command.FullPath(), "sluice ")
		seen[name] = true
		covers := func(entry string) bool { return strings.HasPrefix(name+" ", entry+" ") }
		entry, changes := changing[name]
		if !changes {
			if !slices.ContainsFunc(changeNothing, covers) {
				t.Errorf("`%s` is not classified: add it to changing or to changeNothing", name)
			}
			continue
		}
		texts := textsOf(command)
		for _, label := range strings.Fields(entry.harmless) {
			if texts[label] == nil {
				t.Errorf("`%s` has no text %s: remove it from the harmless ones", name, label)
			}
			delete(texts, label)
		}
		for label := range texts {
			if len(entry.lines) == 0 {
				t.Errorf("`%s` has no line in which to try %s: add one, or list it as harmless", name, label)
			}
		}
		for _, line := range entry.lines {
			r.wantRefusals(name, strings.Fields(line), texts)
		}
	}
	for name := range changing {
		if !seen[name] {
			t.Errorf("there is no command `%s`: remove it from changing", name)
		}
	}
}

// textsOf returns the arguments and flags of a command that take text, by name. It leaves out harmlessEverywhere.
func textsOf(command *kong.Node) map[string]*kong.Value {
	texts := map[string]*kong.Value{}
	add := func(label string, value *kong.Value) {
		kind := value.Target.Type()
		if slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Map}, kind.Kind()) {
			kind = kind.Elem()
		}
		if kind.Kind() == reflect.String && !slices.Contains(harmlessEverywhere, label) {
			texts[label] = value
		}
	}
	for _, argument := range command.Positional {
		add(argument.Name, argument)
	}
	for _, flag := range slices.Concat(command.AllFlags(false)...) {
		add("--"+flag.Name, flag.Value)
	}
	return texts
}

// changeCounter runs commands against a listener that counts their changes.
type changeCounter struct {
	t             *testing.T
	address, file string
	changes       atomic.Int64
}

func newChangeCounter(t *testing.T) *changeCounter {
	r := &changeCounter{t: t, file: filepath.Join(t.TempDir(), "lines")}
	if err := os.WriteFile(r.file, []byte(`{"type":"user"}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r.address = clitest.Listener(t, func(w http.ResponseWriter, req *http.Request) {
		if req.Method != http.MethodGet && req.URL.Path != adminapi.CheckSettings.Endpoint.Path() {
			r.changes.Add(1)
		}
		fmt.Fprint(w, `{"id":"usr_1"}`)
	})
	return r
}

// run returns a command's exit code and standard error, and whether it has sent a change.
func (r *changeCounter) run(name string, words []string) (code int, stderr string, sent bool) {
	variables := []string{"SLUICE_ADMIN=http://" + r.address}
	if name == "login" { // the other commands must not find its sign-in
		variables = append(variables, "XDG_CONFIG_HOME="+filepath.Dir(r.file))
	}
	if slices.Contains(words, "--url") {
		variables = append(variables, "SLUICE_API_KEY=sk_mine")
	}
	args := strings.Fields(name)
	for _, word := range words {
		args = append(args, strings.NewReplacer("FILE", r.file, "URL", "http://"+r.address).Replace(word))
	}
	var out strings.Builder
	before := r.changes.Load()
	code = cli.Run(r.t.Context(), args, shell.Env{Variables: variables, Stdin: strings.NewReader("a password\n"), Stdout: io.Discard, Stderr: &out})
	return code, out.String(), r.changes.Load() > before
}

// wantRefusals checks that a line sends a change, and that it sends none with an empty or blank value for one of the texts.
func (r *changeCounter) wantRefusals(name string, words []string, texts map[string]*kong.Value) {
	if _, stderr, sent := r.run(name, words); !sent {
		r.t.Errorf("`%s` with %q sends no change, so the line proves nothing: %s", name, words, stderr)
	}
	arguments := slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "--") })
	if arguments < 0 {
		arguments = len(words)
	}
	for label, value := range texts {
		empties := []string{"", " \t"}
		if value.Required && value.Flag == nil { // one rule covers all of these, and each run takes milliseconds
			empties = empties[1:]
		}
		for _, empty := range empties {
			emptied := slices.Clone(words)
			switch {
			case value.Flag != nil:
				emptied = append(emptied, label, empty) // the last value of a flag counts
			case value.Position < arguments:
				emptied[value.Position] = empty
			default:
				emptied = slices.Insert(emptied, arguments, empty)
			}
			if code, stderr, sent := r.run(name, emptied); sent || code != cli.ExitUsage {
				r.t.Errorf("`%s` with %q: change sent %v, code %d; want no change and code %d, or %s among the harmless ones: %s",
					name, emptied, sent, code, cli.ExitUsage, label, stderr)
			}
		}
	}
}

// The rule must not reach the empty values that select no more.
func TestEmptyValues_OthersWorkAsReleased(t *testing.T) {
	t.Parallel()
	clitest.CheckExchanges(t, []clitest.Exchange{
		{Args: []string{"key", "revoke", "key_1", "--note", ""}, Call: `POST /v1/keys/key_1/revoke {}`, Answer: `{}`},
		{Args: []string{"limits", "explain", "key_1", "--policy", ""}, Call: `POST /v1/limits/explain {"subject":"key_1"}`, Answer: `{}`},
		{Args: []string{"key", "update", "key_1", "--name", "a", "--scope", "", "--clear", ""}, Call: `POST /v1/keys/key_1 {"name":"a"}`, Answer: `{}`,
			Stderr: "--scope is empty, so it is read as left out, and its default applies\nsluice: --clear is empty"},
		{Args: []string{"key", "enable", "key_1", "--config", ""}, Call: `POST /v1/keys/key_1/enable {}`, Answer: `{"enabled":true,"state":"enabled"}`, Stderr: "--config is empty"},
		{Args: []string{"token", "revoke", "--issuer", "i", "--id", "j", "--for", "0s"}, Call: `POST /v1/tokens/revoke {"issuer":"i","token_id":"j"}`, Answer: `{}`,
			Stderr: "--for is 0, so it is read as left out"},
		{Args: []string{"org", "set-plan", "org_1", "", "--none"}, Call: `POST /v1/organizations/org_1/plan {"plan":""}`, Answer: `{}`},
	})
}
