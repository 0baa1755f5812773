package datadir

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
func (d *Dir) SetSignOuts(all map[string]SignOuts) error { return d.write(signOutsFile, all) }
