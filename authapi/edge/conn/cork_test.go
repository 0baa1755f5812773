package conn

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestUncork_SendsOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, client := net.Pipe()
		c := &conn{Conn: server}
		Cork(c)
		c.Write([]byte("header, "))
		c.Write([]byte("body"))
		go Uncork(c)
		got := make([]byte, 100)
		if n, _ := client.Read(got); string(got[:n]) != "header, body" {
			t.Errorf("got %q in one read, want both writes", got[:n])
		}
	})
}

// If steps renew the deadline, the pause counts between a client's reads, however large the write is.
func TestUncork_WaitsWhileTheClientReads(t *testing.T) {
	const pause, reads, every = 10 * time.Second, 5, 7500 * time.Millisecond
	for renews, want := range map[bool]time.Duration{false: pause, true: reads*every + pause} {
		synctest.Test(t, func(t *testing.T) {
			server, client := net.Pipe()
			c, began := &conn{Conn: server}, time.Now()
			for i := range time.Duration(reads) {
				time.AfterFunc((i+1)*every, func() { client.Read(make([]byte, 4<<10)) })
			}
			c.SetWriteDeadline(began.Add(pause))
			PaceWrites(c, pause, renews)
			Cork(c)
			c.Write(make([]byte, 32<<10))
			if err := Uncork(c); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("got %v, want a timeout", err)
			}
			if got := time.Since(began); got != want {
				t.Errorf("renews %v: the write ended after %v, want %v", renews, got, want)
			}
			if _, err := c.Write([]byte("more")); !errors.Is(err, net.ErrClosed) {
				t.Errorf("the next write got %v, want %v", err, net.ErrClosed)
			}
		})
	}
}
