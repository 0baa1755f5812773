package gateway

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http/httputil"
	"testing"
)

// The input stops at each possible byte. A read beyond it, at which a connection would wait, fails.
func TestReadChunks_ReturnsWhatHasArrived(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		r := rand.New(rand.NewPCG(seed, 0))
		var wire []byte
		isData := map[int]bool{}
		for range 4 {
			size := 1 + r.IntN(20)
			wire = fmt.Appendf(wire, "%x%s\r\n", size, []string{"", ";a=b"}[r.IntN(2)])
			for range size {
				isData[len(wire)] = true
				wire = append(wire, "\r\n0"[r.IntN(3)])
			}
			wire = append(wire, "\r\n"...)
		}
		var want []byte
		for last := range wire {
			if isData[last] {
				want = append(want, wire[last])
			}
			in := bufio.NewReader(bytes.NewReader(wire[:last+1]))
			body := &streamedBody{c: &upstreamConn{in: in}, chunks: httputil.NewChunkedReader(in)}
			var got []byte
			for len(got) < len(want) {
				p := make([]byte, 1+r.IntN(100))
				n, err := body.readChunks(p)
				if err != nil {
					t.Fatalf("%q: got %q and then a wait, want %q", wire[:last+1], got, want)
				}
				got = append(got, p[:n]...)
			}
			if !bytes.Equal(got, want) {
				t.Fatalf("%q: got %q, want %q", wire[:last+1], got, want)
			}
		}
	}
}
