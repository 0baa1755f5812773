package sluicetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Start replaces cmd.Start. The process is an ordinary child, and its own children share the disk. cmd must not set Pdeathsig,
// because the starting thread ends. Before Linux 5.19, Start returns [errors.ErrUnsupported].
func (d *Disk) Start(cmd *exec.Cmd) error {
	started := make(chan error)
	go func() {
		// The child inherits this thread's filter. The thread stays locked, so it ends with the goroutine.
		runtime.LockOSThread()
		listener, err := interceptSyncs()
		if err != nil {
			started <- fmt.Errorf("%w: a slow disk needs seccomp of Linux 5.19 or later: %w", errors.ErrUnsupported, err)
			return
		}
		go d.serve(listener)
		started <- cmd.Start()
	}()
	return <-started
}

// interceptSyncs makes the syncs of this thread wait for an answer on the returned descriptor. See seccomp_unotify(2).
func interceptSyncs() (listener uintptr, err error) {
	const (
		load   = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal  = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		hasBit = unix.BPF_JMP | unix.BPF_JSET | unix.BPF_K

		callNumber, thirdArgument = 0, 32 // offsets in struct seccomp_data
	)
	rules := []unix.SockFilter{
		{Code: load, K: callNumber},
		{Code: equal, K: unix.SYS_FSYNC, Jt: 5},
		{Code: equal, K: unix.SYS_FDATASYNC, Jt: 4},
		{Code: equal, K: unix.SYS_MSYNC, Jf: 2},
		{Code: load, K: thirdArgument},
		{Code: hasBit, K: unix.MS_SYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	// As with a real disk, an ordinary signal does not interrupt the wait.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

// serve delays syncs until the last process with the filter has ended.
func (d *Disk) serve(listener uintptr) {
	defer unix.Close(int(listener))
	var calls sync.WaitGroup
	defer calls.Wait()
	ended := make(chan struct{})
	defer close(ended)
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, -1); err != nil {
			continue // interrupted
		}
		if ready[0].Revents&unix.POLLHUP != 0 {
			return
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			continue
		}
		var call struct { // struct seccomp_notif
			id uint64
			_  [72]byte
		}
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			calls.Go(func() { d.resume(listener, call.id, ended) })
		}
	}
}

// resume lets a sync continue after the delay.
func (d *Disk) resume(listener uintptr, id uint64, ended <-chan struct{}) {
	slow := rand.Int64N(max(d.oneIn.Load(), 1)) == 0
	for began := time.Now(); slow && time.Since(began) < time.Duration(d.delay.Load()); {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ended:
			return
		}
	}
	answer := struct { // struct seccomp_notif_resp
		id    uint64
		_     [12]byte
		flags uint32
	}{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&answer))
}

// ioctl reports whether a request to the listener succeeded. It fails if the syncing process has been killed.
func ioctl(listener, request uintptr, argument unsafe.Pointer) bool {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, request, uintptr(argument)); errno != unix.EINTR {
			return errno == 0
		}
	}
}
