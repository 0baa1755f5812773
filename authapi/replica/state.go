package replica

import (
	"context"
	"net/netip"
	"time"

	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

// State is what the handlers read: this node's own copy of the replicated state. Every method reads committed and
// applied entries only, and is safe for concurrent use. A missing entity is (nil, nil); an error means that the store
// itself failed. What is returned belongs to the caller. Ended, revoked and deleted entities are returned as they are:
// look at EndedAt, RevokedAt, DeletedAt, DisabledAt.
type State interface {
	// Epoch rises, before the entry's proposer gets its answer, whenever an applied entry may end or narrow what a
	// credential can do (a revocation, rotation, ended session, changed scopes, own limit or plan, role, disabled user,
	// signing key). What was read after Epoch returned e holds at least as long as it returns e.
	Epoch() uint64
	// Changed reports whether d may have changed in an epoch after since.
	Changed(d state.Dependency, since uint64) bool
	// Level returns the feature level that every member supports (state.Level). New fields of commands and records are written
	// only if it is high enough. Wait-free.
	Level() uint64

	User(id string) (*state.User, error)
	// Users lists users, deleted ones too, by id, after the id `after` ("" for the first page).
	Users(after string, limit int) ([]state.User, error)
	UserByName(username string) (*state.User, error)
	UserByEmail(email string) (*state.User, error)
	// NameClaims returns the imported accounts that contest a username.
	NameClaims(username string) (state.NameClaims, error)
	// WasUsername reports whether a deleted account had this name. Such a name cannot be taken again.
	WasUsername(username string) (bool, error)
	Organization(id string) (*state.Organization, error)
	// Organizations lists organizations, deleted ones too, by id, after the id `after` ("" for the first page).
	Organizations(after string, limit int) ([]state.Organization, error)
	Membership(organizationID, userID string) (*state.Membership, error)
	// MembershipsOf lists a user's memberships, by organization id.
	MembershipsOf(userID string) ([]state.Membership, error)
	// MembersOf lists an organization's memberships, by user id, after the user id `after` ("" for the first page).
	MembersOf(organizationID, after string, limit int) ([]state.Membership, error)
	// Invitation finds a user's invitation to an organization, even an expired one.
	Invitation(organizationID, userID string) (*state.Invitation, error)
	// InvitationsTo lists the invitations to an organization, by state.Invitation.Invitee, after the id `after` ("" for the first page).
	InvitationsTo(organizationID, after string, limit int) ([]state.Invitation, error)
	// InvitationsOf lists a user's invitations, by organization id, after the id `after` ("" for the first page).
	InvitationsOf(userID, after string, limit int) ([]state.Invitation, error)
	// PlannedOrganizations lists those organizations of a user that have a plan and are not disabled, by id. It reads none without a plan.
	PlannedOrganizations(userID string) ([]state.Organization, error)
	// KeyAuth returns all that is needed to authenticate a key, in one consistent read. hash is the SHA-256 of the current or
	// previous secret. It also finds revoked and expired keys.
	KeyAuth(hash [32]byte) (*state.KeyAuth, error)
	// TokenAuth returns all that is needed to authenticate an access token, in one consistent read, or nil if the session is
	// unknown. An empty organizationID means the user's personal organization.
	TokenAuth(sessionID, userID, organizationID string) (*state.TokenAuth, error)
	// KeyByHash finds a key by the SHA-256 of its present or previous secret, revoked and expired ones too, without its
	// last use and its metadata.
	KeyByHash(hash [32]byte) (*state.APIKey, error)
	// Key returns a key by its id. Like all methods that return keys, it applies the revocation, expiry and scopes of the keys
	// that created it (state.Lineage). LastUsedAt may be left out, because handlers take it from package usage.
	Key(id string) (*state.APIKey, error)
	// Keys lists an organization's keys that were not revoked themselves, oldest first, after the id `after` ("" for the first page).
	// One that ended with the key that made it has a RevokedAt.
	Keys(organizationID, after string, limit int) ([]state.APIKey, error)
	// KeysOfOwner is Keys for the keys of one owner.
	KeysOfOwner(organizationID, owner, after string, limit int) ([]state.APIKey, error)
	// KeyOfEarlierSecret returns the id of the key that had a secret before its previous one, or "".
	KeyOfEarlierSecret(hash [32]byte) (id string, err error)
	// SecretsShownIn lists the organizations in which a user was shown the secret of a key. It may leave out the personal one.
	SecretsShownIn(userID string) ([]string, error)
	// Owner finds the record of an organization's owner, even a deleted one.
	Owner(organizationID, id string) (*state.Owner, error)
	// Owners lists up to limit owners that match, by id, after the id `after`. It looks at about `most` owners, also those that exist
	// only on keys. next is the `after` to go on with, or "" if the list ends.
	Owners(organizationID, after string, limit, most int, match func(*state.Owner) bool) (found []state.Owner, next string, err error)
	// AllKeys is Keys for all organizations, by organization and then by id, after the key afterID of the organization
	// afterOrganization.
	AllKeys(afterOrganization, afterID string, limit int) ([]state.APIKey, error)
	Session(id string) (*state.Session, error)
	// Identity returns the identity that has this subject at the provider.
	Identity(provider, subject string) (*state.Identity, error)
	// IdentitiesOf lists a user's identities, by provider.
	IdentitiesOf(userID string) ([]state.Identity, error)
	// IdentitiesAt lists the first identities at a provider, by subject.
	IdentitiesAt(provider string, limit int) ([]state.Identity, error)
	// ProviderIssuers is nil until the cluster has noted the issuers of older identities.
	ProviderIssuers() (*state.ProviderIssuers, error)
	// Once finds the record that state.UseOnce made for a hash, even if it has expired.
	Once(hash []byte) (*state.OnceRecord, error)
	// SessionsOf lists a user's live sessions, oldest first.
	SessionsOf(userID string) ([]state.Session, error)
	// Denied returns the denial that refuses a token of another issuer at a time in Unix milliseconds, or nil.
	Denied(issuer, subject, tokenID string, at int64) (*state.Denial, error)
	// Denials lists denials, expired ones too, by their hash, after the hash `after` ("" for the first page).
	Denials(after string, limit int) ([]state.Denial, error)
	// SigningKeys lists the keys that may still verify tokens, oldest first.
	SigningKeys() ([]state.SigningKey, error)
	// ClusterSecrets is nil until the first leader has made them.
	ClusterSecrets() (*state.ClusterSecrets, error)
	// Answers lists the records of requests with an Idempotency-Key, by scope, after a scope (nil for the first).
	Answers(after []byte, limit int) ([]state.Idempotency, error)
	// Answer finds one such record by its scope.
	Answer(scope []byte) (*state.Idempotency, error)
	// Certificates lists the listener's certificates, and the accounts at their authorities.
	Certificates() ([]state.Certificate, error)
	// Blocked reports whether an address is blocked at a time in Unix milliseconds. Every request calls it.
	Blocked(addr netip.Addr, at int64) bool
	// Blocks lists the blocks, expired ones too.
	Blocks() ([]state.Block, error)
	// GossipKeyring is nil until a gossip key has been installed.
	GossipKeyring() (*state.GossipKeyring, error)
	// Audit lists at most limit events, newest first, older than the event id `before` ("" for the newest). next is the
	// `before` to go on with, "" if the list ends. A page may be shorter than limit, or empty, and yet have a next.
	Audit(filter state.AuditFilter, before string, limit int) (events []state.AuditEvent, next string, err error)

	Revocations
	StoredBytes
	quota.Reader
}

// StoredBytes is the part of a [State] that counts the room which organizations take.
type StoredBytes interface {
	MaxTenantBytes() (int64, error)
	StoredBy(*state.Organization) (own state.OrgStored, tenant state.Stored, err error)
	EachOrgStored(func(state.OrgStored)) error
	// Erasing reports whether the leader has yet to erase something that an operator has deleted.
	Erasing() (bool, error)
}

// OwnerOf returns the record of an owner, or nil if there is none. id may be "".
func OwnerOf(s State, organizationID, id string) (*state.Owner, error) {
	if id == "" {
		return nil, nil
	}
	return s.Owner(organizationID, id)
}

// Cluster is how the handlers change the replicated state and learn how fresh it is.
type Cluster interface {
	// Propose applies cmd exactly once, through the leader wherever that is, and returns after this node has applied it
	// too, so that a read here sees it. The three outcomes: a Result (look at Refused); state.ErrUnavailable (it did not
	// happen; retry is safe); state.ErrUnknown (it may have happened: only a retry with the same RequestID is safe).
	Propose(ctx context.Context, requestID [16]byte, cmd state.Command) (state.Result, error)
	// CatchUp returns once this node has applied everything that was acknowledged anywhere before the call. Concurrent
	// calls share one probe. Errors: state.ErrUnavailable, or the context's.
	CatchUp(ctx context.Context) error
	// CatchUpQuietly is a CatchUp that takes longer, and usually adds no entry to the log.
	CatchUpQuietly(ctx context.Context) error
	// Fresh reports whether this node's state is recent enough to accept credentials (auth.max_staleness). Wait-free.
	Fresh() bool
	// Health lists the checks behind /readyz, always in the same order.
	Health() []HealthCheck
	// Leader reports whether this node leads now.
	Leader() bool
	// Sole reports whether this node is its cluster's only member.
	Sole() bool
}

// HealthCheck is one line of /readyz?verbose. A node is ready when every check's Err is nil.
type HealthCheck struct {
	Name   string
	Err    error
	Detail string
	// Degraded describes a problem that does not make the node unready; "" for none.
	Degraded string
	// Electing means that Err is only a missing leader or vote, and that it does not keep the node from deciding.
	Electing bool
	// Tolerated means that the node is configured to serve in spite of Err. That is a missing leader, an unconfirmed state, or a full
	// disk while no member can write.
	Tolerated bool
}

// Fails reports whether the check fails /readyz with the given query parameters.
func (c HealthCheck) Fails(noleader, fresh bool) bool {
	excused := noleader && (c.Electing || c.Tolerated && !fresh)
	return c.Err != nil && !excused
}

// Clock returns the current time. It is time.Now except in tests.
type Clock func() time.Time

// TenantOf returns the [state.Organization.Tenant] of an organization. If the organization cannot be read, it counts for itself.
func TenantOf(from State, organization string) string {
	if organization == "" {
		return ""
	}
	if org, err := from.Organization(organization); org != nil && err == nil {
		return org.Tenant()
	}
	return organization
}

// OrganizationDisabled reports whether an operator has disabled the organization with this id. An unknown one is not disabled.
func OrganizationDisabled(from State, id string) (bool, error) {
	org, err := from.Organization(id)
	return org != nil && org.DisabledAt != 0, err
}
