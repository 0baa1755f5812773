package main

import (
	"cmp"
	"fmt"
	"runtime"
	"runtime/debug"

	"sluice/node"
)

type secretNewCommand struct{}

func (secretNewCommand) Run(env environment) error {
	_, err := fmt.Fprintln(env.stdout, node.NewSecret())
	return err
}

type versionCommand struct{}

func (versionCommand) Run(env environment) error {
	line := fmt.Sprintf("sluice %s %s %s/%s", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if date := cmp.Or(sourceDate, buildSetting("vcs.time")); date != "" {
		line += " " + date
	}
	_, err := fmt.Fprintln(env.stdout, line)
	return err
}

// released is the version that this source is of or leads to.
const released = "0.1.0-dev"

// version is the release and, where the build knows it, the commit.
func version() string {
	if c := commit(); c != "" {
		return released + "+" + c
	}
	return released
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
