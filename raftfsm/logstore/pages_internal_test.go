package logstore

import (
	"bytes"
	"errors"
	"testing"
)

func FuzzPageTree(f *testing.F) {
	const pageSize = 64
	for _, kind := range []byte{branchPage, leafPage} {
		f.Add([]byte{8: kind, 10: 1, 2*pageSize - 1: 0})
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		tree := pageTree{file: bytes.NewReader(file), pageSize: pageSize, seen: make([]bool, len(file)/pageSize)}
		if err := tree.check(0, nil, nil); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("got %v, want ErrCorrupt", err)
		}
	})
}
