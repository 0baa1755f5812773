package clock

import (
	"encoding/json"
	"os"
	"path/filepath"
)

const CleanShutdownName = "limits.seal"

// CleanShutdown lets the mapped files outlive a reboot. They normally count only in the boot that wrote them, because the disk may lack
// any page. Close writes them all to the disk and says so here. The next boot then goes on under the name of the previous one.
type CleanShutdown struct {
	Incarnation uint64 `json:"incarnation"` // of the process that wrote it
	Boot        string `json:"boot"`        // in which that process ran
	Name        string `json:"name"`        // the boot that the files name
	Closed      bool   `json:"closed"`      // the files are on the disk
}

// OpenCleanShutdown returns the seal of the process inc, which follows the process before. The old seal is void once the mark's file names
// inc, whatever version wrote that.
func OpenCleanShutdown(dir, boot string, before, inc uint64) CleanShutdown {
	s := CleanShutdown{Incarnation: inc, Boot: boot, Name: boot}
	var old CleanShutdown
	b, err := os.ReadFile(filepath.Join(dir, CleanShutdownName))
	if err == nil && json.Unmarshal(b, &old) == nil && old.Incarnation == before && (old.Closed || old.Boot == boot) {
		s.Name = old.Name
	}
	return s
}

func (s CleanShutdown) Write(dir string) error {
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return ReplaceFile(dir, CleanShutdownName, b)
}
