package adminhttp

import (
	"net"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"
)

// socketUser returns who is at the other end of a Unix socket, "" if that is not known.
func socketUser(conn *net.UnixConn) (name string) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return ""
	}
	_ = raw.Control(func(fd uintptr) {
		if peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			name = "uid-" + strconv.FormatUint(uint64(peer.Uid), 10)
			if u, err := user.LookupId(strconv.FormatUint(uint64(peer.Uid), 10)); err == nil {
				name = u.Username
			}
		}
	})
	return name
}
