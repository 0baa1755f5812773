package datadir

import (
	"encoding/json"
	"path/filepath"
)

const signOutsFile = "signouts.json"

// SignOuts lists the ended console sessions of one operator's token. Times are Unix seconds.
type SignOuts struct {
	Sessions map[string]int64 `json:"sessions"` // when each expires, by its id
	Through  int64            `json:"through"`  // sessions that expire then or earlier have ended too
}

// SignOuts returns what SetSignOuts has stored, by the tokens' fingerprints.
func (d *Dir) SignOuts() (all map[string]SignOuts, err error) {
	_, err = d.read(signOutsFile, &all)
	return all, err
}

// SetSignOuts replaces the sign-outs. It may run concurrently with other methods, but not with itself.
func (d *Dir) SetSignOuts(all map[string]SignOuts) error {
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	// There is no checksum, because earlier releases would take its field for a fingerprint.
	return ReplaceFile(filepath.Join(d.path, signOutsFile), text)
}
