package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"sluice/bench/local"
)

const tunDevice = "/dev/net/tun"

// startIsolated starts cmd in a new network namespace, which ends with its processes.
func startIsolated(cmd *exec.Cmd) error {
	if _, err := local.Find("ip", "iproute2"); err != nil {
		return err
	}
	if err := unix.Access(tunDevice, unix.W_OK); err != nil {
		return &local.MissingError{Reason: fmt.Sprintf("%s: %v", tunDevice, err)}
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	err := cmd.Start()
	if errors.Is(err, syscall.EPERM) {
		return &local.MissingError{Reason: "a network namespace needs root"}
	}
	return err
}

// sleepUntil blocks the thread. The Go runtime's timers are up to a millisecond late on an idle machine.
func sleepUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		t := unix.NsecToTimespec(int64(left))
		_ = unix.Nanosleep(&t, nil) // after a signal, the loop sleeps again
	}
}

func openTUN() (*os.File, error) {
	request, err := unix.NewIfreq(linkName)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), tunDevice), nil
}
