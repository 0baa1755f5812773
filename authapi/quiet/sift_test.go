package quiet

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// eachSift runs test with both ways to sift near.
func eachSift(t *testing.T, test func(t *testing.T, near, far net.Conn, sift func(take func([]byte) bool) io.Reader)) {
	for name, wrap := range map[string]func(net.Conn) net.Conn{"plain": func(c net.Conn) net.Conn { return c }, "quiet": Conn} {
		t.Run(name, func(t *testing.T) {
			near, far := pair(t)
			must(t, near.SetDeadline(time.Now().Add(30*time.Second)))
			test(t, near, far, func(take func([]byte) bool) io.Reader { return Sift(wrap(near), take) })
		})
	}
}

func TestSift_LosesNoByteAndNoEvent(t *testing.T) {
	eachSift(t, func(t *testing.T, _, far net.Conn, sift func(func([]byte) bool) io.Reader) {
		sent := make([]byte, 1<<20)
		rand.Read(sent)
		wrote := make(chan error)
		go func() {
			var err error
			for rest := sent; len(rest) > 0 && err == nil; {
				n := min(1+int(rest[0]), len(rest))
				_, err = far.Write(rest[:n])
				rest = rest[n:]
			}
			wrote <- errors.Join(err, far.Close())
		}()
		var got bytes.Buffer
		r := sift(func(piece []byte) bool {
			if piece[0] < 16 {
				return false
			}
			got.Write(piece)
			return true
		})
		_, err := io.CopyBuffer(struct{ io.Writer }{&got}, r, make([]byte, 200))
		must(t, errors.Join(err, <-wrote))
		if !bytes.Equal(got.Bytes(), sent) {
			t.Errorf("%d bytes arrived, and differ from the %d that were sent", got.Len(), len(sent))
		}
	})
}

func TestSift_SeesTheEndThatCameWithTheLastBytes(t *testing.T) {
	eachSift(t, func(t *testing.T, _, far net.Conn, sift func(func([]byte) bool) io.Reader) {
		_, err := far.Write([]byte("last"))
		must(t, errors.Join(err, far.(*net.TCPConn).CloseWrite()))
		<-time.After(time.Millisecond) // parks, so that the poller takes the event before the read begins
		var taken string
		n, err := sift(func(piece []byte) bool { taken += string(piece); return true }).Read(make([]byte, 100))
		if n != 0 || !errors.Is(err, io.EOF) || taken != "last" {
			t.Errorf("took %q, then read %d bytes and %v", taken, n, err)
		}
	})
}

func TestSift_EndsAtTheDeadline(t *testing.T) {
	eachSift(t, func(t *testing.T, near, far net.Conn, sift func(func([]byte) bool) io.Reader) {
		_, err := far.Write([]byte("one"))
		must(t, err)
		n, err := sift(func([]byte) bool { return near.SetDeadline(time.Now()) == nil }).Read(make([]byte, 100))
		if n != 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read %d bytes and %v", n, err)
		}
	})
}
