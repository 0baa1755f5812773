package nodecli

import (
	"fmt"
	"slices"

	"sluice/node/config"
	"sluice/node/secret"
)

// secretsKeyNotes warns if the configuration lacks the key with this name, which its node has last used. The name may be "".
// It is not an error, because the cluster may have replaced the key while the node was stopped.
func secretsKeyNotes(cfg *config.Config, name string) []string {
	keys, err := cfg.Secrets.ReadKeys()
	if name == "" || err != nil { // only the service may be able to read the files
		return nil
	}
	sealer, err := secret.NewSealer(keys...)
	if err != nil || slices.ContainsFunc(sealer.Ring().Fingerprints(), func(key []byte) bool { return secret.KeyName(key) == name }) {
		return nil
	}
	return []string{fmt.Sprintf("secrets.key_file has the key %s, but this node's secrets are encrypted with %s, so the node would not start. "+
		"Put that key into secrets.key_file or secrets.previous_key_file, unless the cluster has replaced it since this node stopped",
		sealer.Ring().Configured().Name(), name)}
}
