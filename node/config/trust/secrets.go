package trust

import (
	"bytes"
	"slices"
	"strings"

	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// SecretsConfig says where the two secrets come from; a file or the value itself (by environment), never both.
type SecretsConfig struct {
	ClusterFile string          `toml:"cluster_file"` // the cluster secret: whoever holds it is a peer
	Cluster     tomlfile.Secret `toml:"cluster"`
	KeyFile     string          `toml:"key_file"` // the key for secrets at rest; the same on every node
	Key         tomlfile.Secret `toml:"key"`
	// PreviousKeyFile or PreviousKey holds further keys for secrets at rest, one per line. They decrypt secrets that are not yet
	// encrypted with Key.
	PreviousKeyFile string          `toml:"previous_key_file"`
	PreviousKey     tomlfile.Secret `toml:"previous_key"`
	// PreviousClusterFile or PreviousCluster holds further cluster secrets, one per line. Whoever holds one of them is a peer too.
	PreviousClusterFile string          `toml:"previous_cluster_file"`
	PreviousCluster     tomlfile.Secret `toml:"previous_cluster"`
}

func (v *Checker) secrets() {
	s := v.Secrets
	read := func(key string, value tomlfile.Secret, file string) []byte {
		name := strings.TrimPrefix(key, "secrets.")
		at := settingOf(key, file)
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
	previousKeys := v.previous("secrets.previous_key", s.PreviousKey, s.PreviousKeyFile)
	previousClusters := v.previous("secrets.previous_cluster", s.PreviousCluster, s.PreviousClusterFile)
	neverSent := append([][]byte{cluster, key}, previousClusters...)
	if g := v.GRPC; g.Token != "" || g.TokenFile != "" {
		if holds(neverSent, read("grpc.token", g.Token, g.TokenFile)) {
			v.Fail("grpc.token_file", "is the same secret as one of [secrets]: it is sent over the network, and those never are")
		}
	}
	v.adminTokens(neverSent...)
	const stolenDisk = "a stolen disk image would then be enough to join the cluster"
	if holds(previousKeys, cluster) {
		v.Fail(settingOf("secrets.previous_key", s.PreviousKeyFile), "holds the cluster's secret: %s", stolenDisk)
	}
	if slices.ContainsFunc(append(previousKeys, key), func(k []byte) bool { return holds(previousClusters, k) }) {
		v.Fail(settingOf("secrets.previous_cluster", s.PreviousClusterFile), "holds a key for secrets at rest: %s", stolenDisk)
	}
	if cluster != nil && string(cluster) == string(key) {
		v.Fail("secrets.key_file", "is the same secret as the cluster's: %s", stolenDisk)
	}
}

// holds reports whether a secret that could be read is in the list.
func holds(list [][]byte, material []byte) bool {
	return material != nil && slices.ContainsFunc(list, func(other []byte) bool { return bytes.Equal(other, material) })
}

// settingOf returns the setting that a secret comes from: key, or its variant for a file.
func settingOf(key, file string) string {
	if file != "" {
		return key + "_file"
	}
	return key
}

// ReadKeys returns the configured keys for secrets at rest, secrets.key first.
func (c SecretsConfig) ReadKeys() ([][]byte, error) {
	key, err := secret.Read("secrets.key", c.Key, c.KeyFile)
	if err != nil {
		return nil, err
	}
	previous, err := readPrevious("secrets.previous_key", c.PreviousKey, c.PreviousKeyFile)
	return append([][]byte{key}, previous...), err
}

// ReadClusterKeys returns the keys derived from the cluster secret and from the previous ones.
func (c SecretsConfig) ReadClusterKeys() (secret.ClusterKeys, error) {
	cluster, err := secret.Read("secrets.cluster", c.Cluster, c.ClusterFile)
	if err != nil {
		return secret.ClusterKeys{}, err
	}
	previous, err := readPrevious("secrets.previous_cluster", c.PreviousCluster, c.PreviousClusterFile)
	if err != nil {
		return secret.ClusterKeys{}, err
	}
	return secret.DeriveClusterKeys(cluster, previous...)
}

// readPrevious returns the previous values of a secret. The file may be empty after a finished rotation.
func readPrevious(name string, value tomlfile.Secret, file string) ([][]byte, error) {
	if value == "" && file == "" {
		return nil, nil
	}
	lines, err := secret.ReadLines(name, value, file, secret.MaxPrevious)
	if err != nil {
		return nil, err
	}
	var list [][]byte
	for _, line := range lines {
		material, err := secret.Material(name, line)
		if err != nil {
			return nil, err
		}
		list = append(list, material)
	}
	return list, nil
}

// previous checks and returns the previous values of a secret.
func (v *Checker) previous(key string, value tomlfile.Secret, file string) [][]byte {
	if value != "" && file != "" {
		v.Fail(settingOf(key, file), "is set together with %s", v.Also(key))
		return nil
	}
	list, err := readPrevious(key, value, file)
	if err != nil {
		v.Fail(settingOf(key, file), "%v", err)
	}
	return list
}
