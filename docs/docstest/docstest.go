// Package docstest holds the lists of the manual to the code.
//
// A list stands between the lines <!--name--> and <!--/name--> of a page. A test makes the list from the code and passes it to
// [Check]. With the flag -update, Check writes the list into the page. `go generate ./docs/docstest` does that for all lists.
package docstest

// The test of cmd/sluice writes codes.json, which the other tests embed. So they are compiled after it has run.
//go:generate go test -count 1 ../../cmd/sluice -run AsDocumented -update
//go:generate go test -p 1 -count 1 ../../node/admin/metrics ../../node/adminapi ../../node/config . -run AsDocumented -update

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the lists of the manual")

// List returns the named list as it stands in the page at path.
func List(t testing.TB, path, name string) string {
	t.Helper()
	_, list, _ := split(t, path, name)
	return list
}

// Check fails the test unless the named list in the page at path is want. Space around want is ignored.
func Check(t testing.TB, path, name, want string) {
	t.Helper()
	before, got, after := split(t, path, name)
	want = "\n" + strings.TrimSpace(relativeLinks(path, want)) + "\n\n"
	if got == want {
		return
	}
	if *update {
		if err := os.WriteFile(path, []byte(before+want+after), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Errorf("%s: the list of %s differs from the code; run `go generate ./docs/docstest`\nonly in the page:\n%sonly in the code:\n%s",
		path, name, without(got, want), without(want, got))
}

// CheckFile is Check for a file that is generated as a whole.
func CheckFile(t testing.TB, path, want string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s differs from the code; run `go generate ./docs/docstest`\nonly in the code:\n%s", path, without(want, string(got)))
	}
}

// relativeLinks makes the links that begin with /docs/ relative to the page at path, so that they also work in a package.
func relativeLinks(path, text string) string {
	_, below, _ := strings.Cut(path, "docs/")
	return strings.ReplaceAll(text, "](/docs/", "]("+strings.Repeat("../", strings.Count(below, "/")))
}

func split(t testing.TB, path, name string) (before, list, after string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!--"+name+"-->\n", "<!--/"+name+"-->\n"
	before, rest, _ := strings.Cut(string(page), begin)
	list, after, ok := strings.Cut(rest, end)
	if !ok {
		t.Fatalf("%s lacks the lines %q and %q", path, begin, end)
	}
	return before + begin, list, end + after
}

// without returns the lines of a that b lacks.
func without(a, b string) string {
	other := slices.Collect(strings.Lines(b))
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(a)), func(line string) bool { return slices.Contains(other, line) }), "")
}
