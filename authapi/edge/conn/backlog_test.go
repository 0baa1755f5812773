package conn

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

// FuzzFrameScanner compares the scanner, which gets the bytes in pieces, with the library's reader.
func FuzzFrameScanner(f *testing.F) {
	var seed bytes.Buffer
	framer := http2.NewFramer(&seed, nil)
	framer.WriteWindowUpdate(0, 70_000)
	framer.WriteDataPadded(1, false, []byte("body"), make([]byte, 3))
	framer.WriteData(1, true, nil)
	framer.WriteRawFrame(http2.FrameWindowUpdate, 0, 3, []byte{1})
	framer.WriteRSTStream(3, http2.ErrCodeCancel)
	for size := range uint8(15) {
		f.Add(seed.Bytes(), size)
	}
	f.Fuzz(func(t *testing.T, data []byte, size uint8) {
		var want, got []frame
		for rest := data; len(rest) >= frameHeaderLength; {
			h, _ := http2.ReadFrameHeader(bytes.NewReader(rest))
			rest = rest[frameHeaderLength:]
			next := frame{kind: byte(h.Type), flags: byte(h.Flags), length: int(h.Length), stream: h.StreamID}
			if h.Type == http2.FrameWindowUpdate && h.Length == 4 {
				if len(rest) < 4 {
					break
				}
				next.increment = binary.BigEndian.Uint32(rest) << 1 >> 1
			}
			want, rest = append(want, next), rest[min(next.length, len(rest)):]
		}
		var s frameScanner
		for piece := range slices.Chunk(data, int(size)+1) {
			for next, rest, ok := s.next(piece); ok; next, rest, ok = s.next(rest) {
				got = append(got, next)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the frames %v, want %v", got, want)
		}
	})
}
