package shell

import (
	"testing"
	"time"
)

func TestProgress_Line(t *testing.T) {
	t.Parallel()
	p := &Progress{what: "verify", unit: ByteCount, total: 4 << 20, done: 1 << 20, began: time.Unix(0, 0)}
	if got, want := p.line(time.Unix(2, 0)), "verify [=======                       ]  25% 1.0 MiB of 4.0 MiB, 512.0 KiB/s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	p.total = 0
	if got, want := p.line(time.Unix(1, 0)), "verify 1.0 MiB, 1.0 MiB/s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
