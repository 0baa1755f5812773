package consensus

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

const designPage = "node/DESIGN.md"

var repository = os.DirFS("../../..")

func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestDesign_HoldsForThisVersionOfRaft(t *testing.T) {
	t.Parallel()
	versions := regexp.MustCompile(`hashicorp/raft (v\S*\w|=>.*)`) // a replacement counts as another version
	checked := versions.FindString(repositoryFile(t, designPage))
	used := strings.Join(versions.FindAllString(repositoryFile(t, "go.mod"), -1), ", ")
	if used == "" || used != checked {
		t.Errorf("go.mod has %q, but our corrections of Raft were checked with %q: check each one that %s lists, then change the version there",
			used, checked, designPage)
	}
}

func TestDesign_NamesTestsThatExist(t *testing.T) {
	t.Parallel()
	var sources strings.Builder
	for _, pattern := range []string{"node/*_test.go", "node/cluster/consensus/*_test.go", "node/clustertest/*_test.go"} {
		names, err := fs.Glob(repository, pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			sources.WriteString(repositoryFile(t, name))
		}
	}
	for _, test := range regexp.MustCompile(`\bTest\w+`).FindAllString(repositoryFile(t, designPage), -1) {
		if !strings.Contains(sources.String(), "func "+test+"(") {
			t.Errorf("%s names %s, which does not exist", designPage, test)
		}
	}
}
