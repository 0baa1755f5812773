package config

import (
	"bytes"
	"fmt"
	"os"
	"slices"

	"filippo.io/age"

	"sluice/node/backupfile"
	"sluice/node/secret"
)

// maxPreviousKeys bounds the keys for secrets at rest besides the one that is to be used.
const maxPreviousKeys = 8

// ReadKeys returns the configured keys for secrets at rest, secrets.key first.
func (c SecretsConfig) ReadKeys() ([][]byte, error) {
	key, err := secret.Read("secrets.key", c.Key, c.KeyFile)
	if err != nil {
		return nil, err
	}
	keys := [][]byte{key}
	previous, err := c.previousKeys()
	return append(keys, previous...), err
}

// previousKeys returns the keys of secrets.previous_key. The file may be empty after a finished rotation.
func (c SecretsConfig) previousKeys() ([][]byte, error) {
	if c.PreviousKey == "" && c.PreviousKeyFile == "" {
		return nil, nil
	}
	lines, err := secret.ReadLines("secrets.previous_key", c.PreviousKey, c.PreviousKeyFile, maxPreviousKeys)
	if err != nil {
		return nil, err
	}
	var keys [][]byte
	for _, line := range lines {
		key, err := secret.Material("secrets.previous_key", line)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func (v *validator) previousKeys(cluster []byte) {
	s, at := v.c.Secrets, "secrets.previous_key"
	if s.PreviousKeyFile != "" {
		at += "_file"
	}
	if s.PreviousKey != "" && s.PreviousKeyFile != "" {
		v.fail(at, "is set together with %s", v.also("secrets.previous_key"))
		return
	}
	previous, err := s.previousKeys()
	if err != nil {
		v.fail(at, "%v", err)
	}
	for _, p := range previous {
		if cluster != nil && bytes.Equal(p, cluster) {
			v.fail(at, "holds the cluster's secret: a stolen disk image would then be enough to join the cluster")
		}
	}
}

// Recipients returns the public keys for encrypting backups, or nil if encryption is off. It reads the key file on each call, so
// the file can be replaced while the node runs.
func (c BackupConfig) Recipients() ([]age.Recipient, error) {
	if c.KeyFile == "" {
		return nil, nil
	}
	key, err := backupfile.ReadKeyFile(c.KeyFile)
	return key.Recipients, err
}

// peerFiles checks peer.tls_* except for the node's id, which only its data directory knows.
func (v *validator) peerFiles() {
	c := v.c.Peer
	set := []struct{ key, value string }{{"peer.tls_cert", c.TLSCert}, {"peer.tls_key", c.TLSKey}}
	switch {
	case c.TLSCA == "" && (c.TLSCert != "" || c.TLSKey != ""):
		first := set[slices.IndexFunc(set, func(s struct{ key, value string }) bool { return s.value != "" })]
		v.fail("peer.tls_ca", "is missing: %s is set, and the other nodes' certificates have to be of some authority", v.also(first.key))
		return
	case c.TLSAcceptSecret && c.TLSCert == "":
		v.fail("peer.tls_accept_secret", "is of nodes with a certificate, and peer.tls_cert is missing: without one the cluster secret's are accepted anyway")
		return
	case c.TLSCA == "":
		return
	}
	text, err := os.ReadFile(c.TLSCA)
	if err == nil {
		if _, err = secret.ParseAuthorities(text); err != nil {
			err = fmt.Errorf("%s: %w", c.TLSCA, err)
		}
	}
	if err != nil {
		v.fail("peer.tls_ca", "%v", err)
	}
	for i, s := range set {
		if other := set[1-i]; s.value == "" && other.value != "" {
			v.fail(s.key, "is missing: %s is set", v.also(other.key))
			return
		}
	}
	if c.TLSCert == "" {
		return
	}
	cert, _, err := secret.LoadCertificate(c.TLSCert, c.TLSKey)
	if err == nil {
		if err = secret.PeerCertificateProblem(cert, secret.PeerIdentity{Cluster: v.c.Cluster}); err != nil {
			err = fmt.Errorf("%s: %w", c.TLSCert, err)
		}
	}
	if err != nil {
		v.fail("peer.tls_cert", "%v", err)
	}
}
