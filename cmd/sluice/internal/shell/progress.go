package shell

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/term"
)

// progressEvery is how often a line of progress is redrawn.
const progressEvery = 200 * time.Millisecond

// Progress shows on a terminal how far a long copy is. It shows nothing in a pipe or a file. The line is redrawn by a timer, so
// it also moves while the command waits for a node. It is safe for concurrent use.
type Progress struct {
	what  string
	unit  func(n int64) string
	total int64 // 0: not known
	done  atomic.Int64
	step  atomic.Pointer[string] // see Step; nil before the first
	began time.Time
	end   func()
}

// NewProgress returns the progress of the step what. total is 0 if it is not known. unit formats an amount. The caller must call End.
func NewProgress(env Env, what string, total int64, unit func(int64) string) *Progress {
	p := &Progress{what: what, unit: unit, total: total, began: time.Now(), end: func() {}}
	if IsTerminal(env.Stderr) && env.Variable("TERM") != "dumb" {
		p.show(env.Stderr)
	}
	return p
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	file, ok := w.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// show redraws the line until End is called.
func (p *Progress) show(out io.Writer) {
	stop := make(chan struct{})
	p.end = sync.OnceFunc(func() {
		stop <- struct{}{}
		fmt.Fprint(out, "\r\x1b[K")
	})
	go func() {
		for {
			fmt.Fprintf(out, "\r%s\x1b[K", p.line(time.Now()))
			select {
			case <-stop:
				return
			case <-time.After(progressEvery):
			}
		}
	}()
}

// Write counts data, as part of an io.MultiWriter or a TeeReader.
func (p *Progress) Write(data []byte) (int, error) {
	p.Add(int64(len(data)))
	return len(data), nil
}

// Done returns the amount counted so far.
func (p *Progress) Done() int64 { return p.done.Load() }

// Elapsed returns the time since the step began.
func (p *Progress) Elapsed() time.Duration { return time.Since(p.began) }

// Add counts n more.
func (p *Progress) Add(n int64) { p.done.Add(n) }

// Step shows what a node says that it is doing, in place of the amount.
func (p *Progress) Step(step string) { p.step.Store(&step) }

// progressWidth keeps the line within 80 columns.
const progressWidth = 20

func (p *Progress) line(now time.Time) string {
	if step := p.step.Load(); step != nil {
		return fmt.Sprintf("%s: %s (%v)", p.what, *step, now.Sub(p.began).Round(time.Second))
	}
	rate := ""
	if passed := now.Sub(p.began).Seconds(); passed > 0 {
		rate = ", " + p.unit(int64(float64(p.Done())/passed)) + "/s"
	}
	if p.total <= 0 {
		return fmt.Sprintf("%s %s%s", p.what, p.unit(p.Done()), rate)
	}
	if p.Done() >= p.total {
		return fmt.Sprintf("%s: %s read, waiting for the result (%v)", p.what, p.unit(p.total), now.Sub(p.began).Round(time.Second))
	}
	part := min(float64(p.Done())/float64(p.total), 1)
	filled := int(part * progressWidth)
	return fmt.Sprintf("%s [%s%s] %3.0f%% %s of %s%s", p.what, strings.Repeat("=", filled), strings.Repeat(" ", progressWidth-filled),
		part*100, p.unit(p.Done()), p.unit(p.total), rate)
}

// End removes the line.
func (p *Progress) End() { p.end() }

// ByteCount formats a number of bytes in powers of 1024.
func ByteCount(n int64) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%d B", n)
}
