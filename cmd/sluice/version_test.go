package main

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"sluice/cmd/sluice/internal/shell"
)

func TestBuild_HasWhatTheReleaseScriptSets(t *testing.T) {
	sourceCommit, sourceDate = "0123456789ab", "2026-01-02T03:04:05Z"
	t.Cleanup(func() { sourceCommit, sourceDate = "", "" })
	want := shell.Build{Version: released + "+0123456789ab", Commit: "0123456789ab", Date: "2026-01-02T03:04:05Z"}
	if got := build(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestVersion_IsTheSameEverywhere(t *testing.T) {
	t.Parallel()
	version := strings.TrimSuffix(released, "-dev")
	for file, form := range map[string]string{
		"authapi/web/openapi/base.json":               "\n  \"version\": %q",
		"node/adminapi/reference/calls.json":          "\"version\": %q",
		"CHANGELOG.md":                                "\n## %s (",
		"deploy/clients/typescript/package.json":      "\n  \"version\": %q",
		"deploy/clients/typescript/package-lock.json": "\n  \"version\": %q",
		"deploy/helm/Chart.yaml":                      "\nversion: %[1]s\nappVersion: %[1]s\n",
	} {
		text, err := os.ReadFile("../../" + file)
		if want := fmt.Sprintf(form, version); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q: %v", file, want, err)
		}
	}
}
