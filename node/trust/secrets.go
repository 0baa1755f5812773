package trust

import (
	"bytes"
	"strings"

	"sluice/node/secret"
	"sluice/node/tomlfile"
)

// SecretsConfig says where the two secrets come from; a file or the value itself (by environment), never both.
type SecretsConfig struct {
	ClusterFile string        `toml:"cluster_file"` // the cluster secret: whoever holds it is a peer
	Cluster     secret.Secret `toml:"cluster"`
	KeyFile     string        `toml:"key_file"` // the key for secrets at rest; the same on every node
	Key         secret.Secret `toml:"key"`
	// PreviousKeyFile or PreviousKey holds further keys for secrets at rest, one per line. They decrypt secrets that are not yet
	// encrypted with Key.
	PreviousKeyFile string        `toml:"previous_key_file"`
	PreviousKey     secret.Secret `toml:"previous_key"`
}

func (v *Checker) secrets() {
	s := v.Secrets
	read := func(key string, value secret.Secret, file string) []byte {
		name := strings.TrimPrefix(key, "secrets.")
		at := key
		if file != "" {
			at = key + "_file"
		}
		secret, err := secret.Read(name, value, file)
		switch {
		case err == nil:
		case value == "" && file == "":
			v.Fail(key+"_file", "is missing: name a file with a secret (`sluice secret new` makes one), or set %s", tomlfile.EnvironmentName(key))
		case value != "" && file != "":
			v.Fail(at, "is set together with %s", v.Also(key))
		default:
			v.Fail(at, "%v", err)
		}
		return secret
	}
	cluster := read("secrets.cluster", s.Cluster, s.ClusterFile)
	key := read("secrets.key", s.Key, s.KeyFile)
	if g := v.GRPC; g.Token != "" || g.TokenFile != "" {
		if token := read("grpc.token", g.Token, g.TokenFile); token != nil && (string(token) == string(cluster) || string(token) == string(key)) {
			v.Fail("grpc.token_file", "is the same secret as one of [secrets]: it is sent over the network, and those never are")
		}
	}
	v.adminTokens(cluster, key)
	v.previousKeys(cluster)
	if cluster != nil && string(cluster) == string(key) {
		v.Fail("secrets.key_file", "is the same secret as the cluster's: a stolen disk image would then be enough to join the cluster")
	}
}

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

func (v *Checker) previousKeys(cluster []byte) {
	s, at := v.Secrets, "secrets.previous_key"
	if s.PreviousKeyFile != "" {
		at += "_file"
	}
	if s.PreviousKey != "" && s.PreviousKeyFile != "" {
		v.Fail(at, "is set together with %s", v.Also("secrets.previous_key"))
		return
	}
	previous, err := s.previousKeys()
	if err != nil {
		v.Fail(at, "%v", err)
	}
	for _, p := range previous {
		if cluster != nil && bytes.Equal(p, cluster) {
			v.Fail(at, "holds the cluster's secret: a stolen disk image would then be enough to join the cluster")
		}
	}
}
