package upgrade

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/secret"
)

// TestUpgrade_SettingsKeepTheirValues_Long takes the settings from the previous release's manual, example files and tests. If that
// release loads them, this one must load them with the same effective values.
// That release gets the edition, whose defaults are now the only ones.
func TestUpgrade_SettingsKeepTheirValues_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	manual, files, tests := releasedSettings(t, harness.FilesOf(t, previousCommit(t), "."))
	blanks := []string{ // the examples leave these to their reader
		"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New(), `SLUICE_INITIAL_MEMBERS=["127.0.0.1:7100"]`,
		"SLUICE_PEER__ADVERTISE=127.0.0.1:7100", "SLUICE_GOSSIP__ADVERTISE=127.0.0.1:7101",
	}
	for name, source := range map[string]struct {
		texts     []harness.Fence
		variables []string
		// atLeast is how many the previous release must load. Many texts of tests are wrong on purpose, or only parts.
		atLeast int
	}{"manual": {manual, nil, len(manual)}, "files": {files, blanks, len(files)}, "tests": {tests, nil, 400}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			loaded := 0
			for _, f := range source.texts {
				if compareSettings(t, before, f, source.variables) {
					loaded++
				}
			}
			t.Logf("compared %d of %d texts", loaded, len(source.texts))
			if loaded < max(source.atLeast, 1) {
				t.Errorf("the previous release has loaded %d texts, want at least %d", loaded, max(source.atLeast, 1))
			}
		})
	}
}

// TestUpgrade_InitWritesTheSameSettings_Long compares the files of plain `sluice init`, apart from their comments and
// the values that have become defaults.
func TestUpgrade_InitWritesTheSameSettings_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	defaults := []string{"restrict_local_operators = true", "[auth]", `registration = "closed"`, `max_session_age = "720h"`, "[cors]", "forward_preflights = false"}
	for _, flags := range [][]string{
		nil, {"--upstream", "http://127.0.0.1:9000"}, {"--upstream", "https://shop.example", "--public-url", "https://auth.example"},
		{"--upstream", "http://app:8000", "--domain", "api.example.com"},
	} {
		var written [2][]string
		for i, program := range []string{before, harness.Binary()} {
			dir := t.TempDir()
			harness.RunInitWith(t, program, append([]string{"--dir", dir}, flags...)...)
			text := strings.ReplaceAll(string(harness.ReadFile(t, filepath.Join(dir, "node.toml"))), dir, "DIR")
			written[i] = slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool {
				return line == "" || line[0] == '#' || slices.Contains(defaults, line)
			})
		}
		if !slices.Equal(written[0], written[1]) {
			t.Errorf("%q: got %q, want %q", flags, written[1], written[0])
		}
	}
}

var readsCosts = regexp.MustCompile(`cost_header|cost_fields|token_prices|tag_field|tag_header`)

// compareSettings compares what `sluice config show` prints in both releases. It reports whether the previous one loads the text.
// A setting that is new must be unset.
func compareSettings(t *testing.T, before string, f harness.Fence, variables []string) (loads bool) {
	t.Helper()
	file, err := harness.CompleteExample(t, f.Text)
	if err != nil {
		return false
	}
	want, err := effectiveValues(t, before, file, append([]string{"SLUICE_EDITION=2027"}, variables...))
	if err != nil {
		return false
	}
	got, err := effectiveValues(t, harness.Binary(), file, append([]string{"SLUICE_EDITION=2027"}, variables...))
	if err != nil {
		t.Errorf("%s: %v\n%s", f.Place, err, f.Text)
		return true
	}
	for key, value := range want {
		// That release prints false for these two if they are left out, which now means something else.
		leftOut := (key == "auth.invitations" || key == "http.proxy_protocol") && got[key] == nil && value == false
		// The changelog names this default of routes that read costs.
		waitsLonger := strings.HasSuffix(key, "timeout") && value == "30s" && got[key] == "10m" && readsCosts.MatchString(f.Text)
		if key != "edition" && !leftOut && !waitsLonger && !reflect.DeepEqual(got[key], value) {
			t.Errorf("%s: %s is %v, and was %v", f.Place, key, got[key], value)
		}
	}
	for key, value := range got {
		unset := reflect.ValueOf(value).IsZero() || slices.Contains([]string{"[]", "0s"}, fmt.Sprint(value))
		if want[key] == nil && !unset {
			t.Errorf("%s: %s is %v, and was not set", f.Place, key, value)
		}
	}
	return true
}

// effectiveValues returns the output of a program's `sluice config show`, by keys such as "routes[0].path".
func effectiveValues(t *testing.T, program, file string, variables []string) (map[string]any, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, "config", "show", "--config", file)
	cmd.Env, cmd.Stderr = append(harness.CleanEnvironment(), variables...), &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, &stderr)
	}
	var document map[string]any
	if err := toml.Unmarshal(out, &document); err != nil {
		return nil, err
	}
	values := map[string]any{}
	var walk func(key string, value any)
	walk = func(key string, value any) {
		table, isTable := value.(map[string]any)
		list, _ := value.([]any)
		for name, inner := range table {
			walk(tomlfile.Join(key, name), inner)
		}
		for i, inner := range list {
			walk(fmt.Sprintf("%s[%d]", key, i), inner)
		}
		if !isTable && len(list) == 0 {
			values[key] = value
		}
	}
	walk("", document)
	return values, nil
}

// releasedSettings returns the different texts of settings in a copy of the repository.
func releasedSettings(t *testing.T, dir string) (manual, files, tests []harness.Fence) {
	t.Helper()
	testFiles := map[string][]string{} // by directory
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		switch {
		case name == "README.md", strings.HasPrefix(name, "docs/") && path.Ext(name) == ".md":
			manual = append(manual, harness.ReadPageIn(t, dir, name).SettingsFiles(t)...)
		case path.Ext(name) == ".toml":
			files = append(files, harness.Fence{Place: name, Text: string(harness.ReadFile(t, filepath.Join(dir, name)))})
		case strings.HasSuffix(name, "_test.go"):
			testFiles[path.Dir(name)] = append(testFiles[path.Dir(name)], filepath.Join(dir, name))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, folder := range slices.Sorted(maps.Keys(testFiles)) {
		for _, f := range stringsOf(t, testFiles[folder]) {
			if !seen[f.Text] && looksLikeSettings(f.Text) {
				f.Place = strings.TrimPrefix(f.Place, dir+"/")
				tests, seen[f.Text] = append(tests, f), true
			}
		}
	}
	return manual, files, tests
}

// looksLikeSettings reports whether a text is TOML, and has only keys of a node's configuration at its top.
func looksLikeSettings(text string) bool {
	var document map[string]any
	if toml.Unmarshal([]byte(text), &document) != nil || len(document) == 0 {
		return false
	}
	for _, known := range tomlfile.FieldNames(reflect.TypeFor[config.Config]()) {
		delete(document, known)
	}
	return len(document) == 0
}

// stringsOf returns the string literals in the Go files of a package, and the sums of literals and of names that stand for such texts.
// If a name is declared several times, its latest declaration counts.
func stringsOf(t *testing.T, paths []string) (found []harness.Fence) {
	t.Helper()
	positions, named := token.NewFileSet(), map[string]string{}
	var evaluate func(e ast.Node) (text string, ok bool)
	evaluate = func(e ast.Node) (text string, ok bool) {
		switch e := e.(type) {
		case *ast.BasicLit:
			text, err := strconv.Unquote(e.Value)
			return text, err == nil
		case *ast.Ident:
			text, ok = named[e.Name]
		case *ast.BinaryExpr:
			left, leftKnown := evaluate(e.X)
			right, rightKnown := evaluate(e.Y)
			return left + right, leftKnown && rightKnown && e.Op == token.ADD
		}
		return text, ok
	}
	declare := func(name, value ast.Expr) {
		id, isName := name.(*ast.Ident)
		if text, ok := evaluate(value); ok && isName {
			named[id.Name] = text
		}
	}
	visit := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ValueSpec:
			for i, value := range n.Values {
				declare(n.Names[i], value)
			}
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				declare(n.Lhs[i], value)
			}
		}
		if text, ok := evaluate(n); ok {
			found = append(found, harness.Fence{Place: positions.Position(n.Pos()).String(), Text: text})
		}
		return true
	}
	var files []*ast.File
	for _, name := range paths {
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	for _, file := range slices.Concat(files, files) { // the second pass knows the names that a later file declares
		ast.Inspect(file, visit)
	}
	return found
}
