package membership

import (
	"testing"

	"sluice/node/cluster/peer"
)

func FuzzJoinDecoding(f *testing.F) {
	f.Add([]byte{0xa1, 1, 0x61, 'x'})
	f.Add([]byte{0xa0})
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = peer.Decode[joinRequest](data, nil)
		_, _ = peer.Decode[joinReply](data, nil)
	})
}
