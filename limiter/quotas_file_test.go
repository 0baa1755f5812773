package limiter

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"sluice/limiter/allowance"
	"sluice/limiter/quota"
)

// rewrite changes the content of a file.
func rewrite(t *testing.T, path string, change func([]byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, change(data), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestQuotaFile_NoticesEveryWrongBit(t *testing.T) {
	t.Parallel()
	f, err := openQuotaFile(t.TempDir(), "boot", 0, 1, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	if _, err := f.grow(); err != nil {
		t.Fatal(err)
	}
	boot := [2]uint64(f.pages[0].Words[headerBoot:])
	loads := func() bool {
		again := &quotaFile{dir: f.dir}
		defer again.close()
		return again.load(boot, 1) == nil
	}
	// In each page: the header, a file record in use, and a free one.
	for number, page := range slices.Backward(f.pages) {
		for word := range allowance.RecordWords {
			page.Set(allowance.RecordWords+word, 37)
		}
		for bit := range 3 * allowance.RecordWords * 64 {
			page.Words[bit/64] ^= 1 << (bit % 64)
			if loads() {
				t.Fatalf("page %d, word %d: bit %d goes unnoticed", number, bit/64, bit%64)
			}
			page.Words[bit/64] ^= 1 << (bit % 64)
			if bit%64 == 63 && !loads() {
				t.Fatalf("page %d is refused after word %d was repaired", number, bit/64)
			}
		}
	}
}

func TestQuota_DamagedCountIsNotBilled(t *testing.T) {
	t.Parallel()
	// spent returns the total of the only file record in use, which is the last.
	spent := func(page []byte) []byte { return page[len(page)-4*8:] }
	wrongBit := func(page []byte) []byte {
		binary.NativeEndian.PutUint64(spent(page), binary.NativeEndian.Uint64(spent(page))|1<<20)
		return page
	}
	// older leaves a page as a release without checksums does that has served one more unit.
	older := func(writer uint64) func([]byte) []byte {
		return func(page []byte) []byte {
			binary.NativeEndian.PutUint64(page[8*headerWriter:], writer)
			binary.NativeEndian.PutUint64(spent(page), 6)
			return page
		}
	}
	zeroed := func(data []byte) []byte { return make([]byte, len(data)) }
	lost := quota.Period{Served: 1, InDoubt: 32}
	for name, tt := range map[string]struct {
		suffix string
		change func([]byte) []byte
		want   quota.Period
	}{
		"no damage":        {"", bytes.Clone, quota.Period{Served: 5}},
		"upgrade":          {"", older(0), quota.Period{Served: 6}},
		"second upgrade":   {"", older(writerWord(7)), quota.Period{Served: 6}},
		"wrong bit":        {"", wrongBit, lost},
		"zeroed":           {"", zeroed, lost},
		"zeroed sector":    {"", func(b []byte) []byte { return append(b[:len(b)-512], make([]byte, 512)...) }, lost},
		"truncated":        {"", func(b []byte) []byte { return b[:4096] }, lost},
		"empty":            {"", func([]byte) []byte { return nil }, lost},
		"zeroed checksums": {checksSuffix, zeroed, lost},
		"empty checksums":  {checksSuffix, func([]byte) []byte { return nil }, lost},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				q := openQuotaLog(t, 1, nil)
				spendAll(q.followers[0], "a", 100_000, 1)
				q.periods("a")
				q.down.Store(true)
				spendAll(q.followers[0], "a", 100_000, 4)
				q.stop(0, false)
				q.down.Store(false)
				rewrite(t, filepath.Join(q.dirs[0], quotaPrefix+"0"+tt.suffix), tt.change)
				var log strings.Builder
				q.start(0, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
				got := q.periods("a")
				q.stop(0, true)
				if len(got) != 1 || got[0].Served != tt.want.Served || got[0].InDoubt != tt.want.InDoubt {
					t.Errorf("the periods are %+v, want %+v", got, tt.want)
				}
				if strings.Contains(log.String(), "damaged") != (tt.want == lost) {
					t.Errorf("the log has %q", log.String())
				}
			})
		})
	}
}
