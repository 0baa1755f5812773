package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/base/finding"
)

func TestAbridged_CountsTheRestOfEachCheck(t *testing.T) {
	t.Parallel()
	var found []Finding
	var want []string
	for _, n := range []int{1, 25, 20, 21} {
		title := fmt.Sprint("check of ", n)
		for i := range n {
			found = append(found, Finding{Cause: fmt.Sprint(n, i), Check: title})
			if i < 20 {
				want = append(want, fmt.Sprint(n, i))
			}
		}
		if n > 20 {
			want = append(want, fmt.Sprintf("%s in %d more cases", title, n-20))
		}
	}
	if diff := cmp.Diff(want, finding.Texts(Abridged(found))); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestNewBalance_WarnsOnlyOfRoutesThatExist(t *testing.T) {
	t.Parallel()
	const app = "[[routes]]\nname = \"app\"\npath = \"/\"\nrules = [{ methods = [\"*\"] }]\n"
	const render = "[[routes]]\nname = \"render\"\npath = \"/render\"\nparent = \"app\"\n"
	const balance = "[[limits.policies]]\nname = \"credits\"\nalgorithm = \"balance\"\nby = [\"owner\"]\n"
	for _, c := range []struct {
		before, routes string
		warns          bool
	}{
		{app, `routes = ["render"]`, false},
		{app, `routes = ["render", "app"]`, true},
		{app, "", true},
		{app + render, `routes = ["render"]`, true},
	} {
		before, after := mustOverlay(t, Default(), c.before), mustOverlay(t, Default(), app+render+balance+c.routes)
		got := strings.Join(finding.Texts(before.Config.bucketFindings(&after.Config)), "\n")
		if strings.Contains(got, "until that customer has credits") != c.warns {
			t.Errorf("%q after %q: got %q, want a warning: %v", c.routes, c.before, got, c.warns)
		}
	}
}
