package quiet

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestNext_WakesLoopsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := time.Now().Add(time.Second)
		slow := Next(time.Second)
		time.Sleep(777 * time.Millisecond)
		if a, b := <-Next(250*time.Millisecond), <-slow; !a.Equal(want) || !b.Equal(want) {
			t.Errorf("woke at %v and %v, want %v", a, b, want)
		}
	})
}

func TestAbout_EndsEarlyOnlyToShareAWakeUp(t *testing.T) {
	for asked, want := range map[time.Duration]time.Duration{0: 0, 749: 749, 750: 750, 770: 750, 800: 750, 801: 801} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if got := (<-About(asked * time.Millisecond)).Sub(began); got != want*time.Millisecond {
				t.Errorf("%d ms: ended after %v, want %d ms", asked, got, want)
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func pair(t *testing.T) (near, far net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	near, err = net.Dial("tcp", ln.Addr().String())
	must(t, err)
	t.Cleanup(func() { near.Close() })
	far, err = ln.Accept()
	must(t, err)
	t.Cleanup(func() { far.Close() })
	return near, far
}

func TestConn_CarriesMoreThanItsBuffersHold(t *testing.T) {
	near, far := pair(t)
	sent := make([]byte, 16<<20)
	rand.Read(sent)
	wrote := make(chan error)
	go func() {
		_, err := io.Copy(Conn(near), bytes.NewReader(sent))
		wrote <- errors.Join(err, near.Close())
	}()
	got, err := io.ReadAll(Conn(far))
	must(t, errors.Join(err, <-wrote))
	if !bytes.Equal(got, sent) {
		t.Errorf("%d bytes arrived, and differ from the %d that were sent", len(got), len(sent))
	}
}

func TestConn_FailsLikePackageNet(t *testing.T) {
	for want, cause := range map[error]func(near, far net.Conn) error{
		os.ErrDeadlineExceeded: func(near, _ net.Conn) error { return near.SetDeadline(time.Now()) },
		net.ErrClosed:          func(near, _ net.Conn) error { return near.Close() },
		syscall.ECONNRESET:     func(_, far net.Conn) error { return errors.Join(far.(*net.TCPConn).SetLinger(0), far.Close()) },
	} {
		near, far := pair(t)
		c, read := Conn(near), make(chan error)
		go func() {
			_, err := c.Read(make([]byte, 1))
			read <- err
		}()
		must(t, cause(c, far))
		err := <-read
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "read" || !errors.Is(err, want) {
			t.Errorf("read: %v, want %v", err, want)
		}
		_, err = c.Write([]byte{1})
		if _, plain := near.Write([]byte{1}); err == nil || plain == nil || err.Error() != plain.Error() {
			t.Errorf("write: %v, want %v", err, plain)
		}
	}
}

// Callers resume a write after its deadline, so the count has to be exact.
func TestConn_CountsAnInterruptedWrite(t *testing.T) {
	near, far := pair(t)
	must(t, near.SetWriteDeadline(time.Now().Add(20*time.Millisecond)))
	n, err := Conn(near).Write(make([]byte, 128<<20))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("write: %v", err)
	}
	must(t, near.Close())
	if got, err := io.Copy(io.Discard, far); err != nil || got != int64(n) {
		t.Errorf("%d bytes arrived, %d were reported; error %v", got, n, err)
	}
}

func TestConn_DoesNotAllocate(t *testing.T) {
	near, far := pair(t)
	a, b, buf := Conn(near), Conn(far), []byte{1}
	if n := testing.AllocsPerRun(100, func() {
		_, err := a.Write(buf)
		must(t, err)
		_, err = b.Read(buf)
		must(t, err)
	}); n != 0 {
		t.Errorf("%v allocations for a write and a read", n)
	}
}

func TestBatch_YieldsOnlyWhileItPays(t *testing.T) {
	var b Batch
	for _, phase := range []struct {
		name           string
		took           time.Duration
		requests, want int
	}{
		{"a new connection", time.Millisecond, yieldPause - 1, 0},
		{"a busy server", time.Millisecond, 100, 100},
		{"the load ends", time.Microsecond, yieldTries + yieldPause - 1, yieldTries},
		{"alone", time.Microsecond, 10 * yieldPause, 10},
		{"busy again", time.Millisecond, 100, 100},
		{"behind long work", 10 * time.Millisecond, 10 * yieldPause, 10},
	} {
		got := 0
		for range phase.requests {
			b.turn(func() time.Duration { got++; return phase.took })
		}
		if got != phase.want {
			t.Errorf("%s: %d of %d requests yielded, want %d", phase.name, got, phase.requests, phase.want)
		}
	}
}

func TestBatch_CountsAStreamAsOneAnswer(t *testing.T) {
	var b Batch
	var wire bytes.Buffer
	b.asked.Store(true)
	for range 3 {
		_, err := b.Write(&wire, []byte("part"))
		must(t, err)
	}
	if n, err := b.Read(&wire, make([]byte, 20)); n != 12 || err != nil || b.answers.Load() != 1 {
		t.Errorf("%d bytes in %d answers, error %v", n, b.answers.Load(), err)
	}
}
