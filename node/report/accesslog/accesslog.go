// Package accesslog writes a node's request log entries as lines of JSON, to a file or to standard output.
//
// Requests never call this package. One goroutine reads their entries from memory and queues the lines. Another writes the queue. If
// the output is slow or fails, the queue fills, and the node drops lines and counts them. It also drops the lines for which
// [Config.Room] finds no space, because anonymous clients decide how fast the file grows.
package accesslog

import (
	"bytes"
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"sluice/authapi/traffic/requestlog"
)

// Stdout is the path that stands for standard output.
const Stdout = "-"

// OnlyFailed is the value of Settings.Only that keeps only requests with a status of 400 or more, and cut transfers.
const OnlyFailed = "failed"

const (
	// interval is how long a record waits at most until its line is queued.
	interval = 200 * time.Millisecond
	// maxQueued bounds the lines that wait for the output, in bytes. That is about 20,000 lines.
	maxQueued = 8 << 20
	// lastRequests is how long Close waits for the requests that the node has cut off.
	lastRequests = 500 * time.Millisecond
	// lastWrite is how long Close waits for the output.
	lastWrite = 2 * time.Second
	// recently is how long Trouble reports lines that were dropped.
	recently = 10 * time.Minute
)

// Settings is the section access_log.
type Settings struct {
	Path string `toml:"path"` // a file or Stdout; "": off
	Only string `toml:"only"` // "" or OnlyFailed
}

// Config is what Start needs. All fields but Created are required.
type Config struct {
	Records *requestlog.Log
	Node    string // the name in each line
	// Running returns how many requests have not ended. Only Close calls it.
	Running func() int
	// Room returns an error if size more bytes in the file at path would take disk space that the node needs.
	Room  func(path string, size int64) error
	Clock func() time.Time
	Log   *slog.Logger
	// Created is called with the path of each file that the writer has created.
	Created func(path string)
}

// Writer writes the access log of one node. It is safe for concurrent use.
type Writer struct {
	cfg       Config
	changed   chan struct{} // wakes collect
	queued    chan struct{} // wakes write; collect closes it when it ends
	stop      chan struct{}
	written   chan struct{} // closed when write has ended
	closeOnce sync.Once

	mu        sync.Mutex // guards what follows; never held during a call of the output
	settings  Settings   // the newest, which collect may not have taken yet
	path      string     // of the settings that collect has taken
	reopen    bool
	queue     []byte
	dropped   uint64
	droppedAt time.Time
	reason    string // why lines were last dropped
	failure   error  // why the output cannot be opened or written; nil if its last use worked
}

// Start begins to write the requests that end from now on. The caller must call Close.
func Start(cfg Config, settings Settings) *Writer {
	w := &Writer{
		cfg: cfg, settings: settings, path: settings.Path, reopen: true,
		changed: make(chan struct{}, 1), queued: make(chan struct{}, 1), stop: make(chan struct{}), written: make(chan struct{}),
	}
	wake(w.queued) // so that a file that cannot be opened is reported before the first request
	go w.collect(cfg.Records.Tail(cfg.Node), settings)
	go w.write()
	return w
}

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Reopen puts settings into force, and opens the file again, which may have been rotated. It does not wait for the output.
func (w *Writer) Reopen(settings Settings) {
	w.mu.Lock()
	w.settings = settings
	w.mu.Unlock()
	wake(w.changed)
}

// collect turns new records into lines, until Close. While the log is off, it sleeps.
func (w *Writer) collect(tail *requestlog.Tail, settings Settings) {
	defer close(w.queued)
	var lines []byte
	for stopped := false; !stopped; {
		var due <-chan time.Time
		var filling <-chan struct{}
		if settings.Path != "" {
			due, filling = time.After(interval), tail.Filling()
		}
		changed := false
		select {
		case <-due:
		case <-filling:
		case <-w.changed:
			changed = true
		case <-w.stop:
			stopped = true
		}
		if settings.Path == "" {
			tail.Skip()
		} else {
			var lost uint64
			lines, lost = tail.AppendLines(lines[:0], settings.Only == OnlyFailed)
			w.drop(lost, "the node has too little CPU time")
			w.enqueue(lines)
		}
		if changed {
			w.mu.Lock()
			settings = w.settings
			w.path, w.reopen = settings.Path, true // only now, or the new file would lack the records that were just skipped
			w.mu.Unlock()
			wake(w.queued)
		}
	}
}

func (w *Writer) enqueue(lines []byte) {
	if len(lines) == 0 {
		return
	}
	w.mu.Lock()
	fits := len(w.queue) == 0 || len(w.queue)+len(lines) <= maxQueued
	if fits {
		w.queue = append(w.queue, lines...)
	}
	w.mu.Unlock()
	if !fits {
		w.drop(countLines(lines), "the output is too slow")
	}
	wake(w.queued)
}

func countLines(lines []byte) uint64 { return uint64(bytes.Count(lines, []byte{'\n'})) }

// write gives the queue to the output, until collect has ended.
func (w *Writer) write() {
	defer close(w.written)
	var out output
	defer out.close()
	var lines []byte
	for range w.queued {
		w.mu.Lock()
		lines, w.queue = w.queue, lines[:0]
		path, reopen := w.path, w.reopen
		w.reopen = false
		w.mu.Unlock()
		if reopen && path == "" {
			_, _ = out.write(lines) // they are from before the log was turned off
			lines = lines[:0]
		}
		if reopen {
			if len(out.rest) > 1 { // more than the end of the line
				w.drop(1, "a line was written in part")
			}
			out.close()
			out = output{path: path, room: w.cfg.Room, created: w.cfg.Created}
		}
		lost, err := out.write(lines)
		w.noteResult(err)
		if err != nil {
			w.drop(countLines(lost), err.Error())
		}
	}
}

func (w *Writer) noteResult(err error) {
	w.mu.Lock()
	began := err != nil && w.failure == nil
	w.failure = err
	w.mu.Unlock()
	if began {
		w.cfg.Log.Error("the access log cannot be written", "error", err)
	}
}

func (w *Writer) drop(lines uint64, reason string) {
	if lines == 0 {
		return
	}
	now := w.cfg.Clock()
	w.mu.Lock()
	began := !w.droppedRecently(now)
	w.dropped, w.droppedAt, w.reason = w.dropped+lines, now, reason
	w.mu.Unlock()
	if began {
		w.cfg.Log.Warn("the access log drops lines", "lines", lines, "reason", reason)
	}
}

func (w *Writer) droppedRecently(now time.Time) bool {
	return w.dropped > 0 && now.Sub(w.droppedAt) < recently
}

// Dropped returns how many lines were not written since the start.
func (w *Writer) Dropped() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dropped
}

// Trouble says that the output fails, or that lines were dropped in the last ten minutes. Otherwise it returns "".
func (w *Writer) Trouble() string {
	now := w.cfg.Clock()
	w.mu.Lock()
	defer w.mu.Unlock()
	var failure string
	if w.failure != nil {
		failure = w.failure.Error()
	}
	switch {
	case w.droppedRecently(now):
		return fmt.Sprintf("the access log has dropped %d lines since the node started: %s", w.dropped, cmp.Or(failure, w.reason))
	case failure != "":
		return "the access log cannot be written: " + failure
	}
	return ""
}

// awaitRequests waits briefly for the records of the last requests. A request that still runs will end with the process.
func (w *Writer) awaitRequests() {
	w.mu.Lock()
	off := w.settings.Path == ""
	w.mu.Unlock()
	if off {
		return
	}
	poll := time.Tick(10 * time.Millisecond)
	for end := time.Now().Add(lastRequests); w.cfg.Running() > 0 && time.Now().Before(end); {
		<-poll
	}
	w.drop(uint64(w.cfg.Running()), "requests are still running while the node stops")
}

// Close writes the lines that are left. It waits at most two seconds for the output. It is safe to call more than once.
func (w *Writer) Close() {
	w.closeOnce.Do(func() {
		w.awaitRequests()
		close(w.stop)
		select {
		case <-w.written:
		case <-time.After(lastWrite):
			w.cfg.Log.Warn("the last lines of the access log are lost, because its output does not take them")
		}
	})
}
