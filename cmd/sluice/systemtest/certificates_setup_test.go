package systemtest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// editSite replaces a text in a node's file.
func editSite(s *harness.HTTPSSite, node int, from, to string) {
	s.T.Helper()
	file := filepath.Join(s.Folders[node-1], "node.toml")
	text := string(harness.ReadFile(s.T, file))
	if !strings.Contains(text, from) {
		s.T.Fatalf("%s lacks %q", file, from)
	}
	harness.WriteExample(s.T, file, strings.Replace(text, from, to, 1))
}

// waitSays waits until a command at the first node prints a match of the pattern, and returns the match's groups.
func waitSays(s *harness.HTTPSSite, command, pattern string) (groups []string) {
	s.T.Helper()
	harness.Eventually(s.T, harness.GiveUpAfter, command+" says "+pattern, func() error {
		stdout, stderr, _ := s.Command(s.T, 1, strings.Fields(command)...)
		if groups = regexp.MustCompile(pattern).FindStringSubmatch(stdout); groups == nil {
			return fmt.Errorf("it says:\n%s%s", stdout, stderr)
		}
		return nil
	})
	return groups
}
