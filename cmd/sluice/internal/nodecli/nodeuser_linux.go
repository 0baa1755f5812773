package nodecli

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// readAs calls read with another user's access to files, and reports whether it could. That needs root. The kernel then judges
// links, directories and access control lists as it would for the node.
func readAs(who nodeUser, read func()) bool {
	done := make(chan bool)
	go func() {
		// These calls change only the calling thread. It stays locked, so it ends with this goroutine.
		runtime.LockOSThread()
		if unix.Setgroups(who.groups) != nil || unix.Setfsgid(who.groups[0]) != nil || unix.Setfsuid(who.uid) != nil {
			done <- false
			return
		}
		// setfsuid does not report a refusal. With an invalid id, it returns the id in force.
		uid, err := unix.SetfsuidRetUid(-1)
		changed := err == nil && uid == who.uid
		if changed {
			read()
		}
		done <- changed
	}()
	return <-done
}
