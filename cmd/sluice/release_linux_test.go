package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// leastGo returns the oldest release of Go that deploy/release accepts without a warning.
func leastGo(t *testing.T) (minor, patch int) {
	t.Helper()
	line := regexp.MustCompile(`(?m)^least_go=.*`).FindString(allTexts(t)["deploy/release"])
	_, err := fmt.Sscanf(line, "least_go=1.%d.%d", &minor, &patch)
	if err != nil {
		t.Fatalf("read least_go in deploy/release: %v", err)
	}
	return minor, patch
}

func TestRelease_GoVersionIsTheSameEverywhere(t *testing.T) {
	t.Parallel()
	minor, patch := leastGo(t)
	want := fmt.Sprintf("1.%d.%d", minor, patch)
	for _, file := range []string{"README.md", "docs/operate/install.md", "deploy/Dockerfile"} {
		if !strings.Contains(allTexts(t)[file], want) {
			t.Errorf("%s does not name Go %s", file, want)
		}
	}
}

// The script runs outside a clone, so it ends right after it has checked the version. The test is not parallel, because a program
// cannot start while a process that another test has forked holds it open for writing.
func TestRelease_ChecksGoVersion(t *testing.T) {
	dir := t.TempDir()
	files := map[string]string{
		"deploy/release": allTexts(t)["deploy/release"], "key": "", "authority.crt": "",
		"go": "#!/bin/sh\necho \"$STATED_GO\"\n", "git": "", "jq": "", "minisign": "", "tar": "", "gzip": "",
	}
	if err := os.Mkdir(filepath.Join(dir, "deploy"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	minor, patch := leastGo(t)
	versions := map[string]bool{fmt.Sprintf("go1.%d.99", minor-1): false, fmt.Sprintf("go1.%drc1", minor): false, fmt.Sprintf("go1.%d.0", minor+1): true}
	for p := range patch + 2 {
		versions[fmt.Sprintf("go1.%d.%d%s", minor, p, []string{"", "-X:nodwarf5", " (Red Hat 9.9)"}[p%3])] = p >= patch
	}
	const continues = "deploy/release: a release takes its commit and date from git: run this in a clone\n"
	for version, patched := range versions {
		problem := fmt.Sprintf("%s has known vulnerabilities, which the binary contains: build with Go 1.%d.%d or later\n", version, minor, patch)
		for _, test := range []struct{ name, args, allow, ifOld string }{
			{"unsigned", "deploy/release dist", "", "deploy/release: warning: " + problem + continues},
			{"signed", "deploy/release dist key", "0", "deploy/release: refusing to sign: " + problem},
			{"allowed", "deploy/release dist key", "1", "deploy/release: warning: " + problem + continues},
		} {
			t.Run(version+"/"+test.name, func(t *testing.T) {
				script := exec.CommandContext(t.Context(), "bash", strings.Fields(test.args)...)
				script.Dir = dir
				script.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "CA_DIRECTORY=" + dir, "STATED_GO=" + version, "ALLOW_OLD_GO=" + test.allow}
				want := test.ifOld
				if patched {
					want = continues
				}
				got, err := script.CombinedOutput()
				if string(got) != want {
					t.Errorf("got %q (%v), want %q", got, err, want)
				}
			})
		}
	}
}
