package state

import "bytes"

// Environments of a key.
const (
	EnvLive = "live"
	EnvTest = "test"
)

// Env returns EnvTest for a test key, and EnvLive for any other. The result does not keep the record in memory.
func (k *APIKey) Env() string {
	if k.Environment == EnvTest {
		return EnvTest
	}
	return EnvLive
}

// EnvironmentLevel is the cluster's level from which every node tells test keys from live keys.
const EnvironmentLevel = Level5

// maxEnvironments bounds the keys that an Environments remembers, to some 10 MB.
const maxEnvironments = 100_000

// Environments remembers the environments of keys during one report. A key's environment never changes and its record is never
// deleted, so usage and audit events need not store it. The zero value is ready for use. It is not safe for concurrent use.
type Environments struct{ known map[string]string }

// Of returns the environment of the key with this id, or "" if the id is not that of a key. read returns nil for an unknown key.
func (e *Environments) Of(id []byte, read func(id string) (*APIKey, error)) (string, error) {
	env, ok := e.known[string(id)]
	if ok || !bytes.HasPrefix(id, []byte("key_")) {
		return env, nil
	}
	key, err := read(string(id))
	if err != nil || key == nil {
		return "", err
	}
	if e.known == nil {
		e.known = map[string]string{}
	}
	if len(e.known) < maxEnvironments {
		e.known[string(id)] = key.Env()
	}
	return key.Env(), nil
}
