package chatusage_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"io"
	"runtime"
	"strings"
	"testing"

	"sluice/authapi/gateway/chatusage"
)

const mebibyte = 1 << 20

func compress[W io.WriteCloser](open func(io.Writer, int) (W, error), level int, text string) string {
	var b strings.Builder
	w, _ := open(&b, level)
	io.WriteString(w, text)
	w.Close()
	return b.String()
}

func gzipped(text string) string { return compress(gzip.NewWriterLevel, flate.BestSpeed, text) }

// chatOf returns a request for a stream with this many bytes.
func chatOf(size int) string {
	const head, tail = `{"a":"`, `","stream":true}`
	return head + strings.Repeat("b", size-len(head+tail)) + tail
}

// inflate checks that a body either keeps its bytes, or gets the announced length. ahead is how many bytes Inflate has read.
func inflate(t *testing.T, body, coding string, limit int64) (result string, ahead int) {
	t.Helper()
	src := strings.NewReader(body)
	r, length, inflated := chatusage.Inflate(src, coding, limit, new(bytes.Buffer))
	ahead = len(body) - src.Len()
	got, err := io.ReadAll(r)
	switch {
	case err != nil:
		t.Fatal(err)
	case inflated:
		if edited, _ := io.Copy(io.Discard, chatusage.NewRequest(bytes.NewReader(got))); edited != length {
			t.Fatalf("%.80q has %d bytes after the edit, want the announced %d", got, edited, length)
		}
	case string(got) != body:
		t.Fatalf("%.80q became %.80q, want it unchanged", body, got)
	}
	return string(got), ahead
}

func TestInflate(t *testing.T) {
	t.Parallel()
	chat, largest := chatOf(100), chatOf(mebibyte)
	for name, tt := range map[string]struct{ coding, body, want string }{
		"gzip":        {"GZIP", gzipped(chat), chat},
		"two members": {"x-gzip", gzipped(chat[:9]) + gzipped(chat[9:]), chat},
		"deflate":     {"deflate", compress(zlib.NewWriterLevel, flate.BestSpeed, chat), chat},
		"raw deflate": {"deflate", compress(flate.NewWriter, flate.BestSpeed, chat), chat},
		"the largest": {"gzip", compress(gzip.NewWriterLevel, flate.NoCompression, largest), largest},
	} {
		if got, _ := inflate(t, tt.body, tt.coding, 2*mebibyte); got != tt.want {
			t.Errorf("%s: got %.80q, want %.80q", name, got, tt.want)
		}
	}
	if got, _ := inflate(t, gzipped(chat), "gzip", int64(len(chat)-1)); got != gzipped(chat) {
		t.Errorf("got %q, want a body over the route's limit unchanged", got)
	}
}

func TestInflate_LeavesOtherBodies(t *testing.T) {
	t.Parallel()
	const little = 64 << 10
	chat := gzipped(chatOf(100))
	for name, tt := range map[string]struct {
		coding, body string
		mostAhead    int
	}{
		"one byte too long": {"gzip", gzipped(chatOf(mebibyte) + " "), little},
		"a bomb":            {"gzip", chat + strings.Repeat(gzipped(strings.Repeat(" ", mebibyte)), 1000), little},
		"empty members":     {"gzip", chat + strings.Repeat(gzipped(""), 100_000), mebibyte + little},
		"a file":            {"gzip", compress(gzip.NewWriterLevel, flate.NoCompression, strings.Repeat("a", mebibyte)), little},
		"no stream":         {"gzip", gzipped(`{"a":1}`), little},
		"JSON lines":        {"gzip", gzipped(chatOf(100) + "\n{}"), little},
		"no checksum":       {"gzip", chat[:len(chat)-8], little},
		"more after it":     {"deflate", compress(zlib.NewWriterLevel, flate.BestSpeed, chatOf(100)) + "a", little},
		"not compressed":    {"gzip", chatOf(100), little},
		"two codings":       {"gzip,gzip", gzipped(chat), 0},
	} {
		if got, ahead := inflate(t, tt.body, tt.coding, 2*mebibyte); got != tt.body || ahead > tt.mostAhead {
			t.Errorf("%s: got %.80q after %d bytes, want it unchanged after at most %d", name, got, ahead, tt.mostAhead)
		}
	}
}

func TestInflate_KeepsNoInflatedBytes(t *testing.T) {
	body := gzipped(chatOf(mebibyte))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r, _, _ := chatusage.Inflate(strings.NewReader(body), "gzip", mebibyte, new(bytes.Buffer))
	n, _ := io.Copy(io.Discard, chatusage.NewRequest(r))
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; n < mebibyte || got > mebibyte/2 {
		t.Errorf("%d bytes took %d bytes of memory, want a MiB with less than half of that", n, got)
	}
}

func FuzzInflate(f *testing.F) {
	f.Add(gzipped(chatOf(30)))
	f.Add(compress(zlib.NewWriterLevel, flate.BestSpeed, chatOf(30)))
	f.Add(compress(flate.NewWriter, flate.NoCompression, chatOf(30)))
	f.Fuzz(func(t *testing.T, body string) {
		inflate(t, body, "gzip", mebibyte)
		inflate(t, body, "deflate", mebibyte)
	})
}
