// Package trust defines the sections of the configuration that say whom a node trusts, and by which secret: its peers, operators,
// callers over gRPC and sign-in providers.
//
// Each section has one file with its struct, its defaults, its checks and the reading of its secrets. Package config makes the
// sections a part of the whole. No message quotes a secret.
package trust

// Checker checks the sections together, because no secret may serve two of them.
type Checker struct {
	Secrets   SecretsConfig
	Admin     AdminConfig
	GRPC      GRPCConfig
	OAuth     OAuthConfig
	PublicURL string
	// Kept is set for settings that are already in force. Checks that earlier releases did not have are then skipped.
	Kept bool

	// Fail records a mistake. Also names the other half of a conflict. The others call Fail if a value is not allowed.
	Fail        func(key, format string, args ...any)
	Also        func(key string) string
	OneOf       func(key, value string, allowed ...string)
	Count       func(key string, value, least, most int64)
	Certificate func(listener, cert, key string)
}

// Check calls Fail for each mistake. It reads the files that the sections name.
func (v *Checker) Check() {
	v.admin()
	v.grpc()
	v.secrets()
	v.oauth()
}
