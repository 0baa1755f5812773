package main

import (
	"io"
	"strings"
	"testing"
)

func TestMemory_GrowsWithOpenConnections(t *testing.T) {
	for _, r := range measureTable(t, 3, "-only", "memory", "-earlier", built, "-connections", "300") {
		for _, round := range []memoryRound{r.Memory.Subject[0], r.Memory.Earlier[0]} {
			got := (round.After.Live - round.Before.Live) / int64(r.Memory.Connections)
			if got < 2*kib {
				t.Errorf("%s: got %d bytes for each connection, want at least a goroutine's stack", r.Name, got)
			}
		}
	}
}

func TestMemory_FailsIfConnectionsClose(t *testing.T) {
	t.Parallel()
	m := memory{Connections: 100, transfer: download(kib)}
	m.transfer.closes = true
	_, err := m.measure(t.Context(), &plan{concurrency: 1, stderr: io.Discard}, built, t.TempDir())
	const want = "has closed a connection"
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
