package peer

// Settings is the section [peer] of the configuration: the listener for Raft and forwarded writes, with mutual TLS.
type Settings struct {
	Listen    string `toml:"listen"`
	Advertise string `toml:"advertise"` // "": Listen; must be reachable from the other nodes
	TLSCert   string `toml:"tls_cert"`  // PEM, with the chain; "" with TLSKey: a certificate derived from the cluster secret
	TLSKey    string `toml:"tls_key"`   // PEM
	TLSCA     string `toml:"tls_ca"`    // PEM; the authorities whose certificates are accepted
	// TLSAcceptSecret also accepts certificates that are derived from the cluster secret, while nodes change over.
	TLSAcceptSecret bool `toml:"tls_accept_secret"`
}

// DefaultSettings returns the settings of an empty section.
func DefaultSettings() Settings { return Settings{Listen: ":7100"} }
