package clock

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// CleanShutdownName is the name of the file that stores the [CleanShutdown] note.
const CleanShutdownName = "limits.seal"

// CleanShutdown is a note on disk that keeps the mapped files valid across a reboot.
//
// Normally a mapped file is valid only during the boot that wrote it, because any of its pages may not have reached the disk. So
// each file carries a boot ID, and is rejected under another ID. At a clean shutdown, the limiter flushes the files and then sets
// Closed in this note. After the reboot, the node therefore keeps using the old boot ID, and the files stay valid.
type CleanShutdown struct {
	Incarnation uint64 `json:"incarnation"` // the number of the node's start whose process wrote the note
	Boot        string `json:"boot"`        // the machine's real boot ID while that process ran
	Name        string `json:"name"`        // the boot ID that the mapped files carry
	Closed      bool   `json:"closed"`      // true once the mapped files have been flushed to disk
}

// OpenCleanShutdown returns the note for the starting process. The parameter boot is the machine's boot ID. The parameters before
// and inc are the incarnations (start numbers) of the previous process and of this one. The mapped files stay valid if the
// previous process shut down cleanly or ran during the same boot. In that case, the new note keeps their boot ID in Name.
//
// The old note counts only if the previous process wrote it. Every process raises the incarnation in the high-water file. So any
// later start invalidates the note, even the start of a release that writes no notes.
func OpenCleanShutdown(dir, boot string, before, inc uint64) CleanShutdown {
	s := CleanShutdown{Incarnation: inc, Boot: boot, Name: boot}
	var old CleanShutdown
	b, err := os.ReadFile(filepath.Join(dir, CleanShutdownName))
	if err == nil && json.Unmarshal(b, &old) == nil && old.Incarnation == before && (old.Closed || old.Boot == boot) {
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
	return ReplaceFile(dir, CleanShutdownName, b)
}
