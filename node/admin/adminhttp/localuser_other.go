//go:build !linux

package adminhttp

import (
	"errors"
	"net"
)

// loopbackUser fails, because only Linux tells who has opened a TCP connection.
func loopbackUser(net.Conn) (uid int, err error) { return 0, errors.ErrUnsupported }
