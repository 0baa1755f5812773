package raftfsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestVerifyMemtable_EntryWithoutItsStart(t *testing.T) {
	t.Parallel()
	entry := append(binary.AppendUvarint([]byte{64, 0, 10}, 500), 0)
	entry = append(entry, bytes.Repeat([]byte("x"), 510)...)
	entry = binary.BigEndian.AppendUint32(entry, crc32.Checksum(entry, castagnoli))
	path := filepath.Join(t.TempDir(), "00001.mem")
	verify := func(rest ...[]byte) error {
		if err := os.WriteFile(path, slices.Concat(make([]byte, 20), entry, slices.Concat(rest...), make([]byte, 4096)), 0o600); err != nil {
			t.Fatal(err)
		}
		return verifyMemtable(path)
	}
	for missing := 1; missing <= 32; missing++ {
		torn := append(make([]byte, missing), entry[missing:]...)
		if err := verify(torn[:300]); err != nil {
			t.Errorf("the last entry lacks its first %d bytes: %v", missing, err)
		}
		if err := verify(torn, entry); !errors.Is(err, ErrDamaged) {
			t.Errorf("an earlier entry lacks its first %d bytes: got %v, want damage", missing, err)
		}
	}
}
