package datadir

const lastRunFile = "lastrun.json"

// LastRun is what a node remembers of its configuration. With it, the node tells new mistakes from those that already run.
type LastRun struct {
	Version int `json:"version"`
	// Edition is 0 if the node has run with the open defaults of 0.15.0 or earlier.
	Edition int `json:"edition"`
	// Settings is the version of the live settings that was in force.
	Settings uint64 `json:"settings"`
	// Sections has a digest of each live section that the node took from its own configuration.
	Sections map[string]string `json:"sections"`
	// Findings identifies the findings that would have been refused, and those that are logged once. It is sorted.
	Findings []string `json:"findings"`
}

// LastRun returns what SetLastRun has stored. A missing or damaged file gives the zero value, with which nothing counts as new.
// So does a node that has never been a member: it has served nothing, and may now have a copy of a member's file.
func (d *Dir) LastRun() LastRun {
	var r LastRun
	if _, err := d.read(lastRunFile, &r); err != nil || d.isNew() {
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

// SetLastRun stores r. It outlasts a rejoin, because the node keeps its configuration.
func (d *Dir) SetLastRun(r LastRun) error {
	r.Version = 1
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
	return History{New: d.isNew(), LastRun: d.LastRun(), Overridden: new(d.OverriddenConfig()), SecretsKey: d.secretsKey()}
}
