package nodecli

import (
	"slices"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/secret"
)

// checkSecretsKey returns an error if the configuration lacks the key with this name, which its node has last used. The name may be "".
func checkSecretsKey(path string, cfg *config.Config, name string) error {
	keys, err := cfg.Secrets.ReadKeys()
	if name == "" || err != nil { // only the service may be able to read the files
		return nil
	}
	sealer, err := secret.NewSealer(keys...)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(sealer.Ring().Fingerprints(), func(key []byte) bool { return secret.KeyName(key) == name }) {
		return nil
	}
	return shell.Usagef("%s: secrets.key_file has the key %s, but this node's secrets are encrypted with %s, so the node would not start. "+
		"Put that key into secrets.key_file or secrets.previous_key_file, unless the cluster has replaced it since this node stopped",
		path, sealer.Ring().Configured().Name(), name)
}
