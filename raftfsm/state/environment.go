package state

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
