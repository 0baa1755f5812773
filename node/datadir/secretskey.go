package datadir

const secretsKeyFile = "secretskey.json"

type secretsKey struct {
	Version int    `json:"version"`
	Name    string `json:"name"`
}

// SetSecretsKey records the name of the key that the cluster's secrets are encrypted with. The name reveals nothing about the key.
func (d *Dir) SetSecretsKey(name string) error {
	return d.write(secretsKeyFile, &secretsKey{Version: 1, Name: name})
}

// secretsKey returns what SetSecretsKey has stored, or "".
func (d *Dir) secretsKey() string {
	var stored secretsKey
	if _, err := d.read(secretsKeyFile, &stored); err != nil {
		return ""
	}
	return stored.Name
}
