package datadir

const lastRunFile = "lastrun.json"

// LastRun says under which rules the node has last run, so that `sluice config check` can preview an upgrade.
type LastRun struct {
	Version int `json:"version"`
	// Edition is 0 if the node has run with the open defaults of 0.15.0 or earlier.
	Edition int `json:"edition"`
	// Admission is false if the node has run 0.15.0 or earlier, under which every account passes a rule without scopes.
	Admission bool `json:"admission"`
}

// lastRun returns what RecordRun has stored. A missing or damaged file gives the zero value.
func (d *Dir) lastRun() LastRun {
	var r LastRun
	if _, err := d.read(lastRunFile, &r); err != nil {
		return LastRun{}
	}
	return r
}

// isNew reports whether the node is known to have never been a member.
func (d *Dir) isNew() bool {
	member, memberErr := d.Membership()
	rejoin, rejoinErr := d.Rejoin()
	return member == nil && memberErr == nil && rejoin == nil && rejoinErr == nil
}

// Upgraded reports whether an earlier release has last run the node.
func (d *Dir) Upgraded() bool { return !d.isNew() && !d.lastRun().Admission }

// RecordRun notes that this release runs the node.
func (d *Dir) RecordRun() error {
	r := LastRun{Version: 1, Edition: 2027, Admission: true}
	if d.lastRun() == r {
		return nil
	}
	return d.write(lastRunFile, &r)
}

// History is what a data directory says about its node's earlier runs.
type History struct {
	// New means that the node has never been a member, so it founds or joins a cluster at its next start.
	New     bool
	LastRun LastRun
	// Overridden is nil if the directory cannot be read.
	Overridden *OverriddenConfig
	// SecretsKey is the name of the key for secrets at rest that the node last used, or "".
	SecretsKey string
}

// ReadHistory reads a data directory, which may be missing or in use. It changes nothing.
func ReadHistory(path string) History {
	d := &Dir{path: path}
	if _, err := d.Membership(); err != nil {
		return History{}
	}
	return History{New: d.isNew(), LastRun: d.lastRun(), Overridden: new(d.OverriddenConfig()), SecretsKey: d.secretsKey()}
}
