package node

import "testing"

func FuzzJoinDecoding(f *testing.F) {
	f.Add([]byte{0xa1, 1, 0x61, 'x'})
	f.Add([]byte{0xa0})
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = decodeAnswer[joinRequest](data, nil)
		_, _ = decodeAnswer[joinReply](data, nil)
	})
}
