package datadir

const overriddenConfigFile = "hidden.json"

// OverriddenConfig is what the sections of the node's configuration held when live settings began to override them.
type OverriddenConfig struct {
	Version int `json:"version"`
	// Settings is the version of the live settings at which Digests last changed.
	Settings uint64 `json:"settings"`
	// Digests has a digest of each section's values, or "" if those values are unknown.
	Digests map[string]string `json:"digests"`
}

// OverriddenConfig returns what SetOverriddenConfig has stored. A missing or damaged file gives the zero value, which only causes a warning.
func (d *Dir) OverriddenConfig() OverriddenConfig {
	var c OverriddenConfig
	if _, err := d.read(overriddenConfigFile, &c); err != nil {
		return OverriddenConfig{}
	}
	return c
}

// SetOverriddenConfig stores c. It outlasts a rejoin, because the node keeps its configuration.
func (d *Dir) SetOverriddenConfig(c OverriddenConfig) error {
	c.Version = 1
	return d.write(overriddenConfigFile, &c)
}
