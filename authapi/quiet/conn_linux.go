//go:build !race

package quiet

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// maxTransfer bounds the bytes of one system call, because the scheduler and the collector cannot interrupt it.
const maxTransfer = 64 << 10

// Conn returns a connection that behaves like c, but does not announce its reads and writes to Go's scheduler. If c is not a
// TCP connection, Conn returns c.
//
// An announced call wakes the runtime's monitor thread, which then looks every 20 µs whether the call blocks. A socket's calls
// never block: the goroutine waits in the network poller, here as in package net.
func Conn(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	s := &socket{Conn: c}
	s.in.op, s.in.poll, s.in.try = "read", raw.Read, s.in.receive
	s.out.op, s.out.poll, s.out.try = "write", raw.Write, s.out.send
	return s
}

type socket struct {
	net.Conn
	in, out transfer
}

// transfer is one direction of a socket. It holds a call's arguments and results, because a closure would be allocated.
type transfer struct {
	op   string
	poll func(try func(fd uintptr) bool) error
	try  func(fd uintptr) (finished bool)

	mu    sync.Mutex
	buf   []byte
	done  int
	errno syscall.Errno
}

// Read implements net.Conn.
func (s *socket) Read(p []byte) (int, error) { return s.read(&s.in, p) }

func (s *socket) read(t *transfer, p []byte) (int, error) {
	if len(p) == 0 {
		return s.Conn.Read(p)
	}
	n, err := s.run(t, p)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

// Write implements net.Conn.
func (s *socket) Write(p []byte) (int, error) { return s.run(&s.out, p) }

// run transfers p. Its errors are those of package net.
func (s *socket) run(t *transfer, p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.done, t.errno = p, 0, 0
	err := t.poll(t.try)
	t.buf = nil
	if op, ok := errors.AsType[*net.OpError](err); ok {
		op.Op = t.op
	} else if err == nil && t.errno != 0 {
		err = &net.OpError{Op: t.op, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: os.NewSyscallError(t.op, t.errno)}
	}
	return t.done, err
}

func (t *transfer) receive(fd uintptr) bool {
	t.call(unix.SYS_RECVFROM, fd, 0)
	return t.errno != syscall.EAGAIN
}

func (t *transfer) send(fd uintptr) bool {
	for t.errno = 0; t.errno == 0 && t.done < len(t.buf); {
		t.call(unix.SYS_SENDTO, fd, unix.MSG_NOSIGNAL)
	}
	return t.errno != syscall.EAGAIN
}

// call reads into or writes from the rest of the buffer, once.
func (t *transfer) call(number, fd, flags uintptr) {
	rest := t.buf[t.done:]
	for {
		n, _, errno := syscall.RawSyscall6(number, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(min(len(rest), maxTransfer)), flags, 0, 0)
		if errno == syscall.EINTR {
			continue
		}
		if t.errno = errno; errno == 0 {
			t.done += int(n)
		}
		return
	}
}
