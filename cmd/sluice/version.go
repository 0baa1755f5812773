package main

import (
	"cmp"
	"runtime/debug"

	"sluice/cmd/sluice/internal/shell"
)

// released is the version that this source is of or leads to.
const released = "0.16.0"

// build describes this program. Its version is the release, with the commit if the build knows it.
func build() shell.Build {
	b := shell.Build{Version: released, Commit: commit(), Date: cmp.Or(sourceDate, buildSetting("vcs.time"))}
	if b.Commit != "" {
		b.Version += "+" + b.Commit
	}
	return b
}

// sourceCommit and sourceDate are set by deploy/release. Other builds have what Go found in the checkout.
var sourceCommit, sourceDate string

// commit is that of the sources, with ".dirty" where they differ from it; "" if the build does not know it.
func commit() string {
	revision := buildSetting("vcs.revision")
	revision = revision[:min(len(revision), 12)]
	if revision != "" && buildSetting("vcs.modified") == "true" {
		revision += ".dirty"
	}
	return cmp.Or(sourceCommit, revision)
}

func buildSetting(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}
