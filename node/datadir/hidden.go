package datadir

const hiddenFile = "hidden.json"

// Hidden is what the sections of the node's configuration held when live settings began to override them.
type Hidden struct {
	Version int `json:"version"`
	// Settings is the version of the live settings at which Digests last changed.
	Settings uint64 `json:"settings"`
	// Digests has a digest of each section's values, or "" if those values are unknown.
	Digests map[string]string `json:"digests"`
}

// Hidden returns what SetHidden has stored. A missing or damaged file gives the zero value, which only causes a warning.
func (d *Dir) Hidden() Hidden {
	var h Hidden
	if _, err := d.read(hiddenFile, &h); err != nil {
		return Hidden{}
	}
	return h
}

// SetHidden stores h. It outlasts a rejoin, because the node keeps its configuration.
func (d *Dir) SetHidden(h Hidden) error {
	h.Version = 1
	return d.write(hiddenFile, &h)
}
