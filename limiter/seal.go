package limiter

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

const sealName = "limits.seal"

// seal lets the mapped files outlive a reboot. They normally count only in the boot that wrote them, because the disk may lack
// any page. Close writes them all to the disk and says so here. The next boot then goes on under the name of the previous one.
type seal struct {
	Incarnation uint64 `json:"incarnation"` // of the process that wrote it
	Boot        string `json:"boot"`        // in which that process ran
	Name        string `json:"name"`        // the boot that the files name
	Closed      bool   `json:"closed"`      // the files are on the disk
}

// openSeal returns the seal of the process inc, which follows the process before. The old seal is void once the mark's file names
// inc, whatever version wrote that.
func openSeal(dir, boot string, before, inc uint64) seal {
	s := seal{Incarnation: inc, Boot: boot, Name: boot}
	var old seal
	b, err := os.ReadFile(filepath.Join(dir, sealName))
	if err == nil && json.Unmarshal(b, &old) == nil && old.Incarnation == before && (old.Closed || old.Boot == boot) {
		s.Name = old.Name
	}
	return s
}

func (s seal) write(dir string) error {
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return replaceFile(dir, sealName, b)
}

// closeSeal runs after the last store to the mapped files.
func (l *Limiter) closeSeal() error {
	if l.markFile == nil {
		return nil
	}
	l.ledger.tokens.tokenFile.stamp(l.instant(), sinceBoot())
	if err := errors.Join(syncMapped(l.ledger.records.words), syncMapped(l.ledger.tokens.tokenFile.words)); err != nil {
		return fmt.Errorf("sync records: %w", err)
	}
	l.seal.Closed = true
	return l.seal.write(l.cfg.Dir)
}

// replaceFile writes a file as a whole and durably.
func replaceFile(dir, name string, b []byte) error {
	path := filepath.Join(dir, name)
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	return syncDir(dir)
}
