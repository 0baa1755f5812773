package accesslog

import (
	"bufio"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/base/longtest"
)

type trial struct {
	*Writer
	t       *testing.T
	records *requestlog.Log
	sent    int
	running int
}

func ampleRoom(string, int64) error { return nil }

func start(t *testing.T, settings Settings) *trial {
	t.Parallel()
	s := &trial{t: t, records: requestlog.New(time.Now())}
	running := func() int { return s.running }
	s.Writer = Start(Config{
		Records: s.records, Running: running, Room: ampleRoom, Node: "node1", Clock: time.Now, Log: slog.New(slog.DiscardHandler),
	}, settings)
	t.Cleanup(s.Close)
	return s
}

// request ends a request, and returns what only its line has.
func (s *trial) request(status int) string {
	s.sent++
	id, now := strconv.Itoa(s.sent), time.Now()
	s.records.Add(&requestlog.Entry{Began: now, Ended: now, ID: []byte(id), Status: status, Owner: strings.Repeat("a", 200)})
	return `"request_id":"` + id + `"`
}

func (s *trial) await(what string, ok func() bool) {
	s.t.Helper()
	longtest.WaitUntil(s.t, 30*time.Second, what, ok)
}

func content(path string) string {
	b, _ := os.ReadFile(path)
	return string(b)
}

func exists(path string) func() bool {
	return func() bool { _, err := os.Stat(path); return err == nil }
}

func TestWriter_FollowsRotationAndNewSettings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "access.log")
	s := start(t, Settings{})
	s.request(200)
	s.Reopen(Settings{Path: path})
	s.await("the file", exists(path))
	first := s.request(200)
	s.await("the first line", func() bool { return strings.Contains(content(path), first) })

	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	s.Reopen(Settings{Path: path, Only: OnlyFailed})
	s.await("the new file", exists(path))
	s.request(200)
	last := s.request(404)
	s.Close()
	for file, want := range map[string]string{path + ".1": first, path: last} {
		if got := content(file); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
			t.Errorf("%s has %q, want one line with %s", file, got, want)
		}
	}
	if s.Trouble() != "" {
		t.Errorf("the trouble is %q, want none", s.Trouble())
	}
}

func TestWriter_BeginsAfterABrokenLineAndCountsTheLastRequests(t *testing.T) {
	path := filepath.Join(t.TempDir(), "access.log")
	os.WriteFile(path, []byte(`{"time":"2026`), 0o600)
	s := start(t, Settings{Path: path})
	s.request(200)
	s.running = 3
	s.Close()
	if got := content(path); !strings.HasPrefix(got, `{"time":"2026`+"\n{") || strings.Count(got, "\n") != 2 {
		t.Errorf("the file has %q, want the new line apart from the broken one", got)
	}
	if got := s.Dropped(); got != 3 {
		t.Errorf("%d lines are dropped, want those of the 3 running requests", got)
	}
}

func TestWriter_SaysThatItCannotOpenTheFile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "logs")
	s := start(t, Settings{Path: filepath.Join(dir, "access.log")})
	s.await("the trouble", func() bool { return strings.Contains(s.Trouble(), "no such file or directory") })
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s.request(200)
	s.await("the end of the trouble", func() bool { return s.Trouble() == "" })
}

func TestWriter_CountsWhatAFullDiskLoses(t *testing.T) {
	if !exists("/dev/full")() {
		t.Skip("this system has no /dev/full")
	}
	s := start(t, Settings{Path: "/dev/full"})
	s.request(200)
	s.request(200)
	s.await("two dropped lines", func() bool { return s.Dropped() == 2 })
	if got := s.Trouble(); !strings.Contains(got, "dropped 2 lines") || !strings.Contains(got, "no space left") {
		t.Errorf("the trouble is %q, want the number and the cause", got)
	}
}

// A pipe without a reader stands for a disk that does not answer. Every line is written whole, or counted.
func TestWriter_DropsLinesWhileTheOutputStalls(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	s := start(t, Settings{Path: path})
	s.await("dropped lines", func() bool {
		for range 2000 {
			s.request(200)
		}
		return strings.Contains(s.Trouble(), "too slow")
	})
	pipe, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	pipe.SetReadDeadline(time.Now().Add(30 * time.Second))
	go s.Close()
	written := 0
	for lines := bufio.NewScanner(pipe); lines.Scan(); written++ {
		if line := lines.Text(); !strings.HasPrefix(line, `{"time"`) || !strings.HasSuffix(line, `"}`) {
			t.Fatalf("%q is not a whole line", line)
		}
	}
	if got := written + int(s.Dropped()); got != s.sent {
		t.Errorf("%d lines were written and %d dropped, want %d in all", written, s.Dropped(), s.sent)
	}
}

func TestOutput_FinishesALineThatWasCut(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	out, long := output{path: "pipe", file: w}, strings.Repeat("a", 2<<20)+"\n" // more than a pipe holds
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		r.Read(make([]byte, 1))
		w.SetWriteDeadline(time.Now())
	}()
	if lost, err := out.write([]byte(long + "lost\n")); err == nil || string(lost) != "lost\n" {
		t.Fatalf("write has lost %.20q with the error %v, want the second line and an error", lost, err)
	}
	<-begun
	w.SetWriteDeadline(time.Now().Add(30 * time.Second))
	go func() {
		defer out.close()
		out.write([]byte("next\n"))
	}()
	if got, _ := io.ReadAll(r); string(got) != long[1:]+"next\n" {
		t.Errorf("the output has %d more bytes, want the %d of the first line, and the next line", len(got), len(long)-1)
	}
}

// While the log is off, the collector skips records. So a file that appeared before the collector knew of it would lack lines.
func TestWriter_OpensNoFileBeforeItCollects(t *testing.T) {
	path := filepath.Join(t.TempDir(), "access.log")
	s := start(t, Settings{})
	s.mu.Lock()
	s.settings = Settings{Path: path} // as Reopen does, but the collector has not woken yet
	s.reopen = true
	s.mu.Unlock()
	wake(s.queued)
	s.Close()
	if exists(path)() {
		t.Error("the file exists, want none until the collector has the new settings")
	}
}
