//go:build !race

package quiet

import (
	"io"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// sieve is Sift for a socket.
//
// Go's poller forgets earlier events when a read begins, so every read must try the socket first. A sieve stays within one
// read, where no event is lost. If the kernel reports an empty socket (TCP_INQ), the sieve waits for the next event without
// another try. A short piece does not prove that the socket is empty: the end of the stream can arrive with the last bytes.
type sieve struct {
	socket *socket
	take   func([]byte) bool
	asked  bool // for TCP_INQ
	in     transfer
}

func (s *socket) sift(take func([]byte) bool) io.Reader {
	v := &sieve{socket: s, take: take}
	v.in.op, v.in.poll, v.in.try = s.in.op, s.in.poll, v.try
	return v
}

// Read implements io.Reader.
func (v *sieve) Read(p []byte) (int, error) { return v.socket.read(&v.in, p) }

func (v *sieve) try(fd uintptr) (finished bool) {
	if !v.asked {
		v.asked = true
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_INQ, 1) // without it, no socket counts as drained
	}
	t := &v.in
	for {
		n, drained, errno := receiveAll(fd, t.buf)
		switch {
		case errno == syscall.EINTR:
		case errno == syscall.EAGAIN:
			return false
		case errno != 0 || n == 0 || !v.take(t.buf[:n]):
			t.done, t.errno = n, errno
			return true
		case drained:
			return false
		}
	}
}

// receiveAll reads into p once. drained is true if the kernel says that neither bytes nor the end of the stream are waiting.
func receiveAll(fd uintptr, p []byte) (n int, drained bool, errno syscall.Errno) {
	var control struct {
		unix.Cmsghdr
		left int32
	}
	vector := unix.Iovec{Base: &p[0]}
	vector.SetLen(min(len(p), maxTransfer))
	message := unix.Msghdr{Iov: &vector, Iovlen: 1, Control: (*byte)(unsafe.Pointer(&control))}
	message.SetControllen(int(unsafe.Sizeof(control)))
	got, _, errno := syscall.RawSyscall(unix.SYS_RECVMSG, fd, uintptr(unsafe.Pointer(&message)), 0)
	if errno != 0 {
		return 0, false, errno
	}
	return int(got), control.Level == unix.IPPROTO_TCP && control.Type == unix.TCP_CM_INQ && control.left == 0, 0
}
