package console

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	exportPattern = regexp.MustCompile(`(?m)^export (?:async )?(?:const|let|class|function\*?) (\w+)`)
	importPattern = regexp.MustCompile(`(?m)^import \{([^}]*)\} from '(.*?)'`)
)

// During a rolling upgrade, the page of 0.11.0 gets each module from either release, and stays blank if one import is missing.
// Later pages have recovery.js. So this test ends when clusters can no longer upgrade from 0.11.0.
func TestModules_FitThoseOfRelease011(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/exports-0.11.0.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		released[words[0]] = words[1:]
	}
	for module, names := range released {
		source, ok := Get(Path+module, "", "", "")
		if !ok {
			t.Errorf("%s is not served, but 0.11.0 loads it", module)
		}
		var exported []string
		for _, m := range exportPattern.FindAllStringSubmatch(string(source.Body), -1) {
			exported = append(exported, m[1])
		}
		for _, name := range names {
			if !slices.Contains(exported, name) {
				t.Errorf("%s does not export %s, which 0.11.0 may import", module, name)
			}
		}
		for _, m := range importPattern.FindAllStringSubmatch(string(source.Body), -1) {
			from := path.Join(path.Dir(module), m[2])
			for entry := range strings.SplitSeq(m[1], ",") {
				name, _, _ := strings.Cut(strings.TrimSpace(entry), " ")
				if name != "" && !strings.HasPrefix(from, "lib/") && !slices.Contains(released[from], name) {
					t.Errorf("%s imports %s from %s, which 0.11.0 does not export there", module, name, from)
				}
			}
		}
	}
}
