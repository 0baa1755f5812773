package gossip

// Settings is the section [gossip] of the configuration: memberlist's encrypted listener for UDP and TCP.
type Settings struct {
	Listen    string `toml:"listen"`
	Advertise string `toml:"advertise"` // "": Listen; must be reachable from the other nodes
}

// DefaultSettings returns the settings of an empty section.
func DefaultSettings() Settings { return Settings{Listen: ":7101"} }
