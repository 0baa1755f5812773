package shell

import (
	"strings"
	"testing"
	"time"
)

func TestProgress_Line(t *testing.T) {
	t.Parallel()
	p := &Progress{what: "verify", unit: ByteCount, total: 4 << 20, began: time.Unix(0, 0)}
	p.Add(1 << 20)
	if got, want := p.line(time.Unix(2, 0)), "verify [=====               ]  25% 1.0 MiB of 4.0 MiB, 512.0 KiB/s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	p.total = 0
	if got, want := p.line(time.Unix(1, 0)), "verify 1.0 MiB, 1.0 MiB/s"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	p.Step("sending, 40%")
	if got, want := p.line(time.Unix(3, 0)), "verify: sending, 40% (3s)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProgress_OnlyWhereItIsShown(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	p := NewProgress(Env{Stderr: &out}, "restore", 5, ByteCount)
	p.Add(5)
	if p.End(); out.Len() > 0 {
		t.Errorf("a pipe got %q", &out)
	}
	p.show(&out)
	p.End()
	p.End()
	if got := out.String(); !strings.HasPrefix(got, "\rrestore: 5 B read, waiting") || !strings.HasSuffix(got, "s)\x1b[K\r\x1b[K") {
		t.Errorf("a terminal got %q", got)
	}
}
