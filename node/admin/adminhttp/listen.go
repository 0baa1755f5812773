package adminhttp

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"strconv"
	"syscall"
	"time"

	"sluice/node/base/netname"
	"sluice/node/config/trust"
)

// Listen opens the operators' listener, without TLS.
func Listen(c trust.AdminConfig) (net.Listener, error) {
	path, ok := netname.SocketPath(c.Listen)
	if !ok {
		ln, err := net.Listen("tcp", c.Listen)
		if err != nil {
			return nil, fmt.Errorf("listen for operators: %w", err)
		}
		return ln, nil
	}
	mode, err := strconv.ParseUint(c.SocketMode, 8, 9)
	if err != nil {
		return nil, fmt.Errorf("listen for operators: socket mode %q", c.SocketMode)
	}
	ln, err := listenSocket(path, os.FileMode(mode))
	if err != nil {
		return nil, fmt.Errorf("listen for operators: %w", err)
	}
	return socketListener{ln}, nil
}

// errSocketInUse means that another process listens on the socket's path.
var errSocketInUse = errors.New("another process serves on this socket")

// listenSocket opens a Unix socket. It removes a socket that a dead process left behind, but never a live socket or another file.
func listenSocket(path string, mode os.FileMode) (net.Listener, error) {
	if err := removeStaleSocket(path); err != nil {
		return nil, err
	}
	// On Linux the file inherits the socket's mode, so it is never open to other users. Other systems rely on the Chmod below.
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.Fchmod(int(fd), uint32(mode)) })
	}}
	ln, err := config.Listen(context.Background(), "unix", path)
	if err != nil {
		return nil, err
	}
	// The process's umask may have taken the group's bits away.
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln, nil
}

func removeStaleSocket(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode().Type() != fs.ModeSocket:
		return fmt.Errorf("%s exists and is not a socket: it is left unchanged", path)
	}
	conn, err := net.DialTimeout("unix", path, time.Second)
	switch {
	case err == nil:
		return errors.Join(fmt.Errorf("%s: %w", path, errSocketInUse), conn.Close())
	case errors.Is(err, syscall.ECONNREFUSED): // nothing listens: its process is gone
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return fmt.Errorf("check whether a process serves on %s: %w", path, err)
}
