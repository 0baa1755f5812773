package datadir

const lastRunFile = "lastrun.json"

// LastRun is what a node remembers of its configuration. With it, the edition tells new mistakes from those that already run.
type LastRun struct {
	Version int `json:"version"`
	Edition int `json:"edition"`
	// Settings is the version of the live settings that was in force.
	Settings uint64 `json:"settings"`
	// Sections has a digest of each live section that the node took from its own configuration.
	Sections map[string]string `json:"sections"`
	// Findings identifies the findings that the edition would have refused. It is sorted.
	Findings []string `json:"findings"`
}

// LastRun returns what SetLastRun has stored. A missing or damaged file gives the zero value, with which nothing counts as new.
func (d *Dir) LastRun() LastRun {
	var r LastRun
	if _, err := d.read(lastRunFile, &r); err != nil {
		return LastRun{}
	}
	return r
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
}

// ReadHistory reads a data directory, which may be missing or in use. It changes nothing.
func ReadHistory(path string) History {
	d := &Dir{path: path}
	member, err := d.Membership()
	if err != nil {
		return History{}
	}
	rejoin, err := d.Rejoin()
	if err != nil {
		return History{}
	}
	return History{New: member == nil && rejoin == nil, LastRun: d.LastRun(), Overridden: new(d.OverriddenConfig())}
}
