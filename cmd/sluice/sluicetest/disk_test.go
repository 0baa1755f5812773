package sluicetest

import (
	"context"
	"errors"
	"os/exec"
	"testing"
	"time"
)

func TestDisk_HoldsASyncUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var disk Disk
	disk.SetDelay(time.Hour)
	cmd := exec.CommandContext(ctx, "sync", t.TempDir())
	if err := disk.Start(cmd); errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		t.Fatalf("the sync has ended on a disk that hangs: %v", err)
	case <-time.After(500 * time.Millisecond):
	}
	disk.SetDelay(0)
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
}
