package conn

import (
	"net"

	"golang.org/x/sys/unix"
)

// socketHungUp reports whether either end has closed the connection. It polls instead of reading, so the unread bytes of a pipelined
// request do not hide the close. Package net has no way to ask for that.
func socketHungUp(c net.Conn) bool {
	return askSocket(c, func(fd int) bool {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, err := unix.Poll(fds, 0)
		return err == nil && n > 0 && fds[0].Revents&(unix.POLLRDHUP|unix.POLLHUP|unix.POLLERR) != 0
	})
}

// socketUnacknowledged reports whether some written bytes lack the peer's acknowledgement. A peer's close acknowledges all that it has read.
func socketUnacknowledged(c net.Conn) bool {
	return askSocket(c, func(fd int) bool {
		queued, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ)
		return queued > 0 || err != nil
	})
}

// askSocket returns what ask reports about c's socket. It returns true if the socket is closed, and false if c has none.
func askSocket(c net.Conn, ask func(fd int) bool) (yes bool) {
	tcp := TCPOf(c)
	if tcp == nil {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) { yes = ask(int(fd)) })
	return yes || err != nil
}
