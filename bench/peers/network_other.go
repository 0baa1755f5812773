//go:build !linux

package main

import (
	"os"
	"os/exec"
	"time"

	"sluice/bench/local"
)

var errNeedsLinux = &local.MissingError{Reason: "a network namespace needs Linux"}

func startIsolated(*exec.Cmd) error { return errNeedsLinux }

func openTUN() (*os.File, error) { return nil, errNeedsLinux }

func sleepUntil(due time.Time) { time.Sleep(time.Until(due)) }
