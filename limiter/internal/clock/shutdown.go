package clock

import (
	"encoding/json"
	"os"
	"path/filepath"

	"sluice/limiter/base/durable"
)

// CleanShutdownName is the name of the file that stores the [CleanShutdown] note.
const CleanShutdownName = "limits.seal"

// CleanShutdown is a note on disk that keeps the mapped files valid across a reboot.
//
// Normally a memory-mapped file cannot be trusted after a reboot, because some of its pages may not have reached the disk. So
// each file carries the ID of the machine's boot, and is rejected if the ID has changed. At a clean shutdown, the limiter flushes
// the files and then sets the note's field Closed. If the node finds such a note after a reboot, it keeps using the old boot ID,
// so the files stay valid.
type CleanShutdown struct {
	Incarnation uint64 `json:"incarnation"` // the number of the process that wrote the note; it rises with each start
	Boot        string `json:"boot"`        // the machine's real boot ID while that process ran
	Name        string `json:"name"`        // the boot ID that the mapped files carry
	Closed      bool   `json:"closed"`      // true once the mapped files have been flushed to disk
}

// OpenCleanShutdown reads the previous process's note from dir, and returns the note for the process that is starting. The
// parameter boot is the machine's boot ID. Each process of a node has a number, its incarnation: inc is this process's number,
// and before is that of the previous process.
//
// The mapped files stay valid if the previous process shut down cleanly, or if the machine has not rebooted since it ran. In that
// case, the new note's field Name keeps the boot ID that the files carry.
//
// A note that is older than the previous process is ignored. Every process raises the incarnation in the high-water file. So any
// later start invalidates a note, even the start of a release that writes no notes.
func OpenCleanShutdown(dir, boot string, before, inc uint64) CleanShutdown {
	s := CleanShutdown{Incarnation: inc, Boot: boot, Name: boot}
	var old CleanShutdown
	b, err := os.ReadFile(filepath.Join(dir, CleanShutdownName))
	if err != nil {
		return s
	}
	if err := json.Unmarshal(b, &old); err != nil {
		return s
	}
	filesComplete := old.Closed || old.Boot == boot
	if old.Incarnation == before && filesComplete {
		s.Name = old.Name
	}
	return s
}

// Write stores the note durably in dir.
func (s CleanShutdown) Write(dir string) error {
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, CleanShutdownName), ".new", b)
}
