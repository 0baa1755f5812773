package state

// Dependency names a part of the state on which the rights of some credentials rest. A rule names those that it changes, and a cache
// keeps a credential until one of its dependencies has changed. It is a hash, so a collision can only cost a look-up.
type Dependency uint64

const (
	// OnEverything is a dependency of all credentials.
	OnEverything Dependency = 0
	// OnSigningKeys is a dependency of all tokens that the cluster has issued.
	OnSigningKeys Dependency = 1
	// OnBlocks is a dependency of the table of blocked networks, and of no credential.
	OnBlocks Dependency = 2
)

// OnRecord returns the dependency on the API key, organization, user or session with this id. It covers only what decides about
// credentials. So it leaves out names and counts, and a user's password.
func OnRecord(id string) Dependency { return dependency('r', id) }

// OnAccount returns the dependency on what only a user's tokens rest on: the user's memberships with their roles and plans, and the
// e-mail address. Other organizations can change these, so the user's API keys must not depend on them.
func OnAccount(userID string) Dependency { return dependency('a', userID) }

// OnOwner returns the dependency on the terms and the switch of an organization's owner, who need not have a record yet.
func OnOwner(organizationID, owner string) Dependency {
	return dependency('o', organizationID) + dependency('w', owner)
}

// OnDenial returns the dependency on the denials of a subject or a token id of other issuers.
func OnDenial(name string) Dependency { return dependency('d', name) }

// dependency is FNV-1a. Package hash/fnv would need a copy of the name.
func dependency(kind byte, name string) Dependency {
	const offset, prime = 14695981039346656037, 1099511628211
	hash := (offset ^ Dependency(kind)) * prime
	for i := range len(name) {
		hash = (hash ^ Dependency(name[i])) * prime
	}
	return hash
}
