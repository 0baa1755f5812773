package mapped_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"sluice/limiter/internal/mapped"
)

// A store needs disk blocks for its whole page, which can be a huge page. So the reserved part of a file ends with such a page,
// or with the file.
func TestReserve_CoversWholePages(t *testing.T) {
	t.Parallel()
	const mib, size = 1 << 20, 7 << 20
	path := filepath.Join(t.TempDir(), "file")
	check := func(want int64) {
		t.Helper()
		var st syscall.Stat_t
		if err := syscall.Stat(path, &st); err != nil {
			t.Fatal(err)
		}
		if got := st.Blocks * 512; got < want || st.Size != size {
			t.Errorf("%d of %d bytes have disk blocks, want at least %d of %d", got, st.Size, want, size)
		}
	}
	_, unmap, err := mapped.Map(path, size, 8)
	if err != nil {
		t.Fatal(err)
	}
	defer unmap()
	check(2 * mib)
	for _, step := range []struct{ bytes, want int64 }{{2*mib + 8, 4 * mib}, {6*mib + 8, size}} {
		if err := mapped.Reserve(path, 8, step.bytes); err != nil {
			t.Fatal(err)
		}
		check(step.want)
	}
}
