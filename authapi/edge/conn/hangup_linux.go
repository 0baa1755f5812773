package conn

import (
	"net"

	"golang.org/x/sys/unix"
)

// socketHungUp reports whether either end has closed the connection. It polls instead of reading, so the unread bytes of a pipelined
// request do not hide the close. Package net has no way to ask for that.
func socketHungUp(c net.Conn) bool {
	tcp := TCPOf(c)
	if tcp == nil {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return true
	}
	var gone bool
	err = raw.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(fds, 0)
		gone = err == nil && n > 0 && fds[0].Revents&(unix.POLLRDHUP|unix.POLLHUP|unix.POLLERR) != 0
	})
	return gone || err != nil
}
