package logging

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
)

const (
	recentBytes = 128 << 10 // of each level
	recentLine  = 16 << 10  // a longer line is cut
	levels      = 4         // debug, info, warn, error
)

// Recent keeps the last lines of a log in memory, as JSON. Each level has its own room, so a flood of debug lines does not push
// out the error that began it. The zero value is ready. It is safe for concurrent use.
type Recent struct {
	mu     sync.Mutex
	serial uint64
	lines  [levels][]line
	bytes  [levels]int
}

type line struct {
	serial uint64
	text   string
}

// Tee returns a logger that writes to logger, and keeps the lines that logger's level lets through.
func (r *Recent) Tee(logger *slog.Logger) *slog.Logger {
	t := tee{Handler: logger.Handler()}
	for level := range t.kept {
		t.kept[level] = slog.NewJSONHandler(levelWriter{r, level}, nil)
	}
	return slog.New(t)
}

// Print writes the lines, the oldest first.
func (r *Recent) Print(w io.Writer) error {
	r.mu.Lock()
	all := slices.Concat(r.lines[:]...)
	r.mu.Unlock()
	slices.SortFunc(all, func(a, b line) int { return cmp.Compare(a.serial, b.serial) })
	for _, l := range all {
		if _, err := io.WriteString(w, l.text+"\n"); err != nil {
			return err
		}
	}
	return nil
}

// levelWriter takes the lines of one level, one in each call.
type levelWriter struct {
	recent *Recent
	level  int
}

func (w levelWriter) Write(p []byte) (int, error) {
	r, text := w.recent, Clip(strings.TrimSuffix(string(p), "\n"), recentLine)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serial++
	lines, size := append(r.lines[w.level], line{r.serial, text}), r.bytes[w.level]+len(text)
	for size > recentBytes {
		size -= len(lines[0].text)
		lines[0] = line{}
		lines = lines[1:]
	}
	r.lines[w.level], r.bytes[w.level] = lines, size
	return len(p), nil
}

type tee struct {
	slog.Handler
	kept [levels]slog.Handler
}

func (t tee) Handle(ctx context.Context, r slog.Record) error {
	level := min(max((r.Level-slog.LevelDebug)/(slog.LevelInfo-slog.LevelDebug), 0), levels-1)
	return errors.Join(t.kept[level].Handle(ctx, r), t.Handler.Handle(ctx, r))
}

func (t tee) WithAttrs(attrs []slog.Attr) slog.Handler {
	return t.with(func(h slog.Handler) slog.Handler { return h.WithAttrs(attrs) })
}

func (t tee) WithGroup(name string) slog.Handler {
	return t.with(func(h slog.Handler) slog.Handler { return h.WithGroup(name) })
}

func (t tee) with(change func(slog.Handler) slog.Handler) slog.Handler {
	for i, h := range t.kept {
		t.kept[i] = change(h)
	}
	t.Handler = change(t.Handler)
	return t
}
