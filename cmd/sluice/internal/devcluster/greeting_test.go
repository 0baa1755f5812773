package devcluster

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/shell"
)

// submatches returns the first group of each match.
func submatches(pattern, text string) (found []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, match[1])
	}
	return found
}

// The manual's tests run the README's commands, so the greeting's work too.
func TestGreeting_HasTheCommandsOfTheREADME(t *testing.T) {
	t.Parallel()
	readme, err := os.ReadFile("../../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	urls := []string{"http://127.0.0.1:8080", "http://127.0.0.1:8081", "http://127.0.0.1:8082"}
	got := submatches(`(?m)^  ((?:KEY=|curl |sluice ).*)$`, greeting(program(shell.Env{}), urls, "127.0.0.1:8110", "LINK"))
	want := submatches(`(?m)^\$ (.*)$`, string(readme))
	if len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("the greeting has the commands\n%s\nwant those of the README:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestGreeting_FitsTheCluster(t *testing.T) {
	t.Parallel()
	got := greeting(inContainer("0123456789ab"), []string{"http://127.0.0.1:9000", "http://127.0.0.1:9001"}, "127.0.0.1:9030", "LINK")
	for _, want := range []string{
		"KEY=$(docker exec 0123456789ab sluice key create first --scope triggers:read --admin localhost:9030)\n",
		`"localhost:{9000,9001}/api/v1/triggers?[1-75]"`,
		"  docker exec 0123456789ab sluice console --admin localhost:9030\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the greeting lacks %q:\n%s", want, got)
		}
	}
	if got, want := inContainer("laptop"), "docker exec CONTAINER sluice"; got != want {
		t.Errorf("with the host's name, the program is %q, want %q", got, want)
	}
}
