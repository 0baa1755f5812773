package main

import (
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
