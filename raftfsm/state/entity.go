package state

// User is an account. Deleting or disabling one is a positive record (DeletedAt, DisabledAt), never an absent key.
type User struct {
	ID           string `cbor:"1,keyasint"`
	Username     string `cbor:"2,keyasint"` // lower case, unique
	Email        string `cbor:"3,keyasint"` // normalised, unique; "" if another user has proved that it is theirs
	PasswordHash string `cbor:"4,keyasint"` // PHC string of argon2id; "" if the account has no password
	CreatedAt    int64  `cbor:"5,keyasint"`
	DisabledAt   int64  `cbor:"6,keyasint"`
	DeletedAt    int64  `cbor:"7,keyasint"`
	PersonalOrg  string `cbor:"8,keyasint"` // the organization made at registration
	// EmailFromProvider is true if an identity had Email, and was later unlinked. Read it with [User.OwnsEmail].
	EmailFromProvider bool `cbor:"9,keyasint,omitempty" level:"3"`

	// FactorAt is when the second factor was turned on, and identifies it. If it is 0, the next three fields are empty.
	FactorAt int64 `cbor:"20,keyasint,omitempty" level:"6"`
	// SealedTOTP is [User.SealedSeed] in base64. With a slice, programs could no longer compare users.
	SealedTOTP string `cbor:"21,keyasint,omitempty" level:"6"`
	// TOTPStep is the time step of the last code that was used.
	TOTPStep int64 `cbor:"22,keyasint,omitempty" level:"6"`
	// RecoveryHashes are the hashes of the unused recovery codes, separated by spaces.
	RecoveryHashes string `cbor:"23,keyasint,omitempty" level:"6"`
	// WrongCodes counts the wrong codes since the last right TOTP code, new password or new second factor.
	WrongCodes int64 `cbor:"90,keyasint,omitempty" level:"7"`
	// PasswordVersion rises with each new password. A new hash of the same password leaves it alone.
	PasswordVersion int64 `cbor:"91,keyasint,omitempty" level:"7"`
	// KeysRevokedAt is when the user's API keys were last revoked all at once; 0 for never. It rises each time.
	KeysRevokedAt int64 `cbor:"60,keyasint,omitempty" level:"6"`
	// RehashedFrom is the [HashDigest] of the password's first hash, if ReplacePassword has replaced that. Below level 16, an import
	// sets it at once.
	RehashedFrom string `cbor:"61,keyasint,omitempty" level:"6"`
	// Unclaimed is UnclaimedCreated, UnclaimedImported or UsedElsewhere until the account gets an identity or a lasting password.
	// Read it with [User.UnclaimedAs].
	Unclaimed string `cbor:"70,keyasint,omitempty" level:"7"`
	// FirstEmail is the [HashDigest] of the account's first address, if SetEmail has replaced that. A repeated import looks for it.
	// From level 11 on, the addresses of a user with MustVerify do not count.
	FirstEmail string `cbor:"71,keyasint,omitempty" level:"7"`

	// EmailVerified is true if a mailed code, an operator, an import or a provider has confirmed that Email is the user's.
	EmailVerified bool `cbor:"100,keyasint,omitempty" level:"10"`
	// MustVerify is true if the user has registered while verified addresses were required, and has not verified one yet.
	MustVerify bool `cbor:"101,keyasint,omitempty" level:"10"`
	// EmailVersion rises with each change of Email, so that a code does not come back with a previous address.
	EmailVersion int64 `cbor:"102,keyasint,omitempty" level:"10"`

	// KeepSellerKeys is true if the user is disabled, but the user's keys in sellers keep working. A deletion keeps it.
	KeepSellerKeys bool `cbor:"120,keyasint,omitempty" level:"12"`

	// Origin is UnclaimedCreated or UnclaimedImported if an operator or an import has made the account. Unlike Unclaimed, it outlasts
	// the first use. It is "" if the user has registered, or if the account is older than level 16.
	Origin string `cbor:"160,keyasint,omitempty" level:"16"`
}

// Identity ties an account to a subject of an OAuth provider. Unique by (Provider, Subject).
type Identity struct {
	Provider  string `cbor:"1,keyasint"`
	Subject   string `cbor:"2,keyasint"`
	UserID    string `cbor:"3,keyasint"`
	Email     string `cbor:"4,keyasint"`
	CreatedAt int64  `cbor:"5,keyasint"`
	// Issuer is the issuer of Subject; a subject means nothing at another issuer. It is stored from level 3 on. For older
	// identities, views take it from ProviderIssuers. It is "" until that record exists, and IssuerUnknown if the provider was
	// not configured then.
	Issuer string `cbor:"6,keyasint,omitempty" level:"3"`
}

// IssuerUnknown is the Issuer of an identity whose issuer cannot be determined.
const IssuerUnknown = "unknown"

// ProviderIssuers holds, by provider, the issuers that were configured when the cluster reached level 3. They apply to
// identities whose records name no issuer.
type ProviderIssuers struct {
	Issuers []Pair `cbor:"1,keyasint"`
}

// Of returns the issuer of a provider's identities.
func (p *ProviderIssuers) Of(provider string) string {
	for _, i := range p.Issuers {
		if i.Name == provider {
			return i.Value
		}
	}
	return IssuerUnknown
}

// OnceRecord records that a Once was used.
type OnceRecord struct {
	Kind      string `cbor:"1,keyasint"`
	ExpiresAt int64  `cbor:"2,keyasint"`
	SessionID string `cbor:"3,keyasint,omitempty" level:"3"` // that was made with it; from level 3 on
}

// Organization owns API keys and has members.
type Organization struct {
	ID        string `cbor:"1,keyasint"`
	Name      string `cbor:"2,keyasint"`
	Personal  bool   `cbor:"3,keyasint"`
	Plan      string `cbor:"4,keyasint"` // name of a plan in the configuration; "" for the layer's default
	CreatedAt int64  `cbor:"5,keyasint"`
	DeletedAt int64  `cbor:"6,keyasint"`
	CreatedBy string `cbor:"7,keyasint"`
	// Keys counts the unrevoked API keys that were made at level 3 or above.
	Keys int64 `cbor:"8,keyasint,omitempty" level:"3"`
	// Metadata is left out of the organization's record.
	Metadata Metadata `cbor:"9,keyasint,omitempty" level:"4"`
	// Seller is true if the organization may give its owners plans, overrides and billing days. Only operators set it and Overrides.
	Seller    bool      `cbor:"50,keyasint,omitempty" level:"5"`
	Overrides Overrides `cbor:"51,keyasint,omitempty" level:"5"`
	// Owners counts the records of the organization's owners, deleted ones too.
	Owners int64 `cbor:"52,keyasint,omitempty" level:"5"`
	// CountsFor takes the place of CreatedBy in [Organization.Tenant]. The rules decide it.
	CountsFor string `cbor:"90,keyasint,omitempty" level:"7"`
	// DisabledAt is when an operator suspended the organization, or 0. Its credentials are then refused, and only operators change it.
	DisabledAt int64 `cbor:"130,keyasint,omitempty" level:"13"`
}

// Roles of a member, strongest first.
const (
	RoleOwner  = "owner"
	RoleAdmin  = "admin"
	RoleMember = "member"
	RoleViewer = "viewer"
)

// Membership is a user's role in an organization. Unique by (OrganizationID, UserID).
type Membership struct {
	OrganizationID string `cbor:"1,keyasint"`
	UserID         string `cbor:"2,keyasint"`
	Role           string `cbor:"3,keyasint"`
	CreatedAt      int64  `cbor:"4,keyasint"`
	// InvitedEmail is the address of the invitation that the user has accepted, or "". It stays if the user's address changes.
	InvitedEmail string `cbor:"110,keyasint,omitempty" level:"11"`
}

// APIKey is a key's record. The secret is never stored: Hash is the SHA-256 of the whole key string, and keys are
// looked up by it. A revoked key keeps its record (RevokedAt), so that a revocation can never be undone by a lost write.
type APIKey struct {
	ID             string   `cbor:"1,keyasint"`
	OrganizationID string   `cbor:"2,keyasint"`
	CreatedBy      string   `cbor:"3,keyasint"` // user id, or key id if a key made it
	Name           string   `cbor:"4,keyasint"`
	Hash           []byte   `cbor:"5,keyasint"`
	Prefix         string   `cbor:"6,keyasint"` // the key's first characters, for display
	Scopes         []string `cbor:"7,keyasint"`
	Environment    string   `cbor:"8,keyasint"`  // "live" or "test"
	RateLimit      int64    `cbor:"9,keyasint"`  // own limit; 0: the plan's or the layer's
	RateWindow     int64    `cbor:"10,keyasint"` // seconds, or from level 4 on a calendar.Window; 0 with RateLimit 0
	CreatedAt      int64    `cbor:"11,keyasint"`
	ExpiresAt      int64    `cbor:"12,keyasint"` // 0: never
	LastUsedAt     int64    `cbor:"13,keyasint"` // 0: never
	RevokedAt      int64    `cbor:"14,keyasint"`
	RotatedAt      int64    `cbor:"15,keyasint"`
	PreviousHash   []byte   `cbor:"16,keyasint"` // the key before the last rotation
	PreviousUntil  int64    `cbor:"17,keyasint"` // that one works until then; 0: it does not work
	// Binds holds the restrictions on this key's descendants: BindsScopes, BindsEnd, BindsLife and BindsSuspension.
	Binds uint64 `cbor:"18,keyasint,omitempty" level:"3"`
	// OwnScopes and OwnEnd are what a user gave this key beyond its maker. OwnScopes lists scopes that the maker lacks,
	// separated by spaces. OwnEnd is the maker's expiry that this key may outlive, or 0.
	OwnScopes string `cbor:"19,keyasint,omitempty" level:"3"`
	OwnEnd    int64  `cbor:"20,keyasint,omitempty" level:"3"`
	// Made counts this key's unrevoked descendants that were made at level 3 or above.
	Made int64 `cbor:"21,keyasint,omitempty" level:"3"`
	// RateCapped is true if the plan's limit applies besides RateLimit. It is false for a limit that an operator set, or that
	// was set below level 3. The rules decide it; its value in a command is ignored.
	RateCapped bool `cbor:"22,keyasint,omitempty" level:"3"`
	// Owner is the organization's own name for the customer who holds the key; "" for none.
	Owner string `cbor:"30,keyasint,omitempty" level:"4"`
	// Metadata is left out of the key's record, which has HasMetadata instead. The rules decide HasMetadata.
	Metadata    Metadata `cbor:"31,keyasint,omitempty" level:"4"`
	HasMetadata bool     `cbor:"32,keyasint,omitempty" level:"4"`
	// DisabledBy is ByOrganization, ByOperator or ByLeak while the key is switched off. After Lineage.Bind it may be the id of a maker
	// that is disabled, or whose revocation has suspended the key.
	DisabledBy string `cbor:"33,keyasint,omitempty" level:"4"`
	// Networks are where requests with the key may come from.
	Networks Networks `cbor:"34,keyasint,omitempty" level:"4"`
	// Inherits says how the key follows a maker with an owner: SharesLimit, InheritsLimit and InheritsMetadata. The rules decide it,
	// and the next three fields.
	Inherits uint64 `cbor:"40,keyasint,omitempty" level:"5"`
	// RestoredFrom lists the ids of the revoked makers that suspended this key before it was enabled, separated by spaces.
	RestoredFrom string `cbor:"41,keyasint,omitempty" level:"5"`
	// RotatesItself is true if the key got ScopeRotateSelf at level 5 or above. Before, that name was the application's own.
	RotatesItself bool `cbor:"42,keyasint,omitempty" level:"5"`
	// DescendantRotatedAt is when a key that descends from this one was last rotated; 0 for never. From RecoveryLevel on,
	// whatever sets ChangedAt counts too.
	DescendantRotatedAt int64 `cbor:"43,keyasint,omitempty" level:"5"`
	// ChangedAt is when the key's secret was last shown again, or a field other than its name was changed: see LastChange. The rules
	// decide it, and the next three fields.
	ChangedAt int64 `cbor:"60,keyasint,omitempty" level:"6"`
	// GotSecrets is true if a call with this key was answered with a secret.
	GotSecrets bool `cbor:"61,keyasint,omitempty" level:"6"`
	// RevocableFrom is the lowest User.KeysRevokedAt of the key's maker that revokes the key, or 0 if none does. CreatedAt cannot
	// serve, because it comes from a node's clock or from an import.
	RevocableFrom int64 `cbor:"62,keyasint,omitempty" level:"6"`
	// RotatedBy is the id of the user who last rotated the key, with a session or through keys; "" for none. A new key takes it from
	// the key that makes it, because that user can know its secret too.
	RotatedBy string `cbor:"63,keyasint,omitempty" level:"6"`
	// InterruptedAt is the time of the key's last revocation that was undone. The rules decide it, and the
	// next field.
	InterruptedAt int64 `cbor:"80,keyasint,omitempty" level:"8"`
	// SuspensionID stands for this key in the RestoredFrom of its descendants; "" if its id does.
	SuspensionID string `cbor:"81,keyasint,omitempty" level:"8"`
	// Makers is set by Lineage.Bind, unless the makers restrict and pass on nothing. It is shared, and is never stored.
	Makers *Lineage `cbor:"-"`
}

// KeyAuth holds everything needed to authenticate an API key, read at one moment of the state.
type KeyAuth struct {
	Key          APIKey        // restricted by its makers (Lineage.Bind); LastUsedAt and Metadata are not filled in
	Organization *Organization // nil if there is no record of it; Name and Metadata are not filled in
	// Disabled is true while [Lineage.UserStops] the key, or if the chain of makers is longer than
	// MaxKeyChain. A deleted account disables nothing, because the key belongs to the organization.
	Disabled bool
	// TooLong is true if the length of the chain is the reason for Disabled.
	TooLong bool
	// Makers is [Lineage.Makers]. It is shared.
	Makers []Dependency
	// Owner is nil if the key has no owner, or the owner has no record. Metadata is not filled in.
	Owner *Owner
}

// TokenAuth holds everything needed to authenticate an access token, read at one moment of the state.
type TokenAuth struct {
	Session    Session
	UserActive bool // the user exists and is neither disabled nor deleted
	// OrganizationID is the one that was asked for, or the user's own.
	OrganizationID string
	Role           string // the user's role in that organization; "" for a non-member
	Chosen         bool   // that organization is not the user's personal one
	// OrganizationDisabled is true if that organization has [Organization.DisabledAt].
	OrganizationDisabled bool
}

// MaxKeyChain is the longest chain of keys in which each made the next, the last one included.
const MaxKeyChain = 16

// KeyUsage is what is known of a key's uses. It is kept apart from the key, which hardly ever changes.
type KeyUsage struct {
	LastAt     int64  `cbor:"1,keyasint"` // 0: never
	LastIP     string `cbor:"2,keyasint"`
	Count      int64  `cbor:"3,keyasint"` // never falls
	RecordedAt int64  `cbor:"4,keyasint"` // the log's time of the key's last RecordKeyUse; 0: none
}

// Session is one sign-in. Its access tokens carry its id; ending it (EndedAt) ends them all.
//
// RefreshHash is the SHA-256 of the refresh token that may be spent next, PreviousHash of the one spent last.
type Session struct {
	ID           string `cbor:"1,keyasint"`
	UserID       string `cbor:"2,keyasint"`
	CreatedAt    int64  `cbor:"3,keyasint"`
	RefreshedAt  int64  `cbor:"4,keyasint"` // when RefreshHash became current
	ExpiresAt    int64  `cbor:"5,keyasint"` // of the refresh token
	EndedAt      int64  `cbor:"6,keyasint"`
	EndReason    string `cbor:"7,keyasint"` // "logout", "logout_all", "token_reused", "password_changed", "too_many_sessions", ...
	UserAgent    string `cbor:"8,keyasint"`
	Address      string `cbor:"9,keyasint"`
	RefreshHash  []byte `cbor:"10,keyasint"`
	PreviousHash []byte `cbor:"11,keyasint"`
	Generation   uint64 `cbor:"12,keyasint"` // number of rotations so far
	// Spent are the tokens that were spent before PreviousHash and may still come again: generation and time of each, 8 bytes big endian, the
	// oldest first.
	Spent []byte `cbor:"13,keyasint,omitempty" level:"3"`
	// OrganizationID is the organization that the session's next access token speaks for; "" for the user's personal one.
	OrganizationID string `cbor:"14,keyasint,omitempty" level:"3"`
}

// SigningKey signs access tokens. Exactly one algorithm belongs to a key.
type SigningKey struct {
	ID           string `cbor:"1,keyasint"` // the JWT header's kid
	Algorithm    string `cbor:"2,keyasint"` // "HS256", "EdDSA" or "ES256"
	SealedSecret []byte `cbor:"3,keyasint"`
	Public       []byte `cbor:"4,keyasint"` // PKIX, DER; nil for HS256
	CreatedAt    int64  `cbor:"5,keyasint"`
	SignsFrom    int64  `cbor:"6,keyasint"` // the newest key whose SignsFrom has passed signs
	VerifiesTo   int64  `cbor:"7,keyasint"` // 0 while it is the newest
}

// ClusterSecrets are made once, by the first leader, and replicated.
type ClusterSecrets struct {
	ClusterID        string `cbor:"1,keyasint"`
	BucketKey        []byte `cbor:"2,keyasint"` // 16 bytes; keys the limiter's bucket hash; not a secret of any account
	SealedRefreshKey []byte `cbor:"3,keyasint"` // derives refresh tokens' successors
	SealedCheck      []byte `cbor:"4,keyasint"` // a known plaintext: a node with another key for secrets at rest finds out at once
}

// AuditEvent says who did what, from where, with what result. It never holds a secret.
type AuditEvent struct {
	ID             string `cbor:"1,keyasint"`
	OrganizationID string `cbor:"2,keyasint"` // "" if no organization is concerned
	Event          string `cbor:"3,keyasint"` // "user.registered", "api_key.revoked", ...
	ActorType      string `cbor:"4,keyasint"` // "user", "api_key", "anonymous", "system", "operator"
	ActorID        string `cbor:"5,keyasint"`
	SubjectType    string `cbor:"6,keyasint"` // "user", "organization", "api_key", "session", ...
	SubjectID      string `cbor:"7,keyasint"`
	IP             string `cbor:"8,keyasint"`
	UserAgent      string `cbor:"9,keyasint"`
	RequestID      string `cbor:"10,keyasint"`
	Result         string `cbor:"11,keyasint"` // "success", "failure", "denied"
	At             int64  `cbor:"12,keyasint"`
	Detail         []Pair `cbor:"13,keyasint"` // in the order given
}

// Pair is a name and a value. Lists of pairs replace maps, so that the order is fixed.
type Pair struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

// Idempotency is the record of a request that carried an Idempotency-Key: the answer that a repetition gets again.
type Idempotency struct {
	Scope       []byte `cbor:"1,keyasint"` // SHA-256 of (credential's id, Idempotency-Key)
	Fingerprint []byte `cbor:"2,keyasint"` // SHA-256 of (method, path, body)
	Status      int    `cbor:"3,keyasint"`
	SealedBody  []byte `cbor:"4,keyasint"`
	CreatedAt   int64  `cbor:"5,keyasint"`
	// OrganizationID is the caller's, or "". The record takes room of its tenant.
	OrganizationID string `cbor:"80,keyasint,omitempty" level:"6"`
	// Hold is the quota.HoldID of the hold that the request has opened, or nil. See [EndClaim].
	Hold []byte `cbor:"140,keyasint,omitempty" level:"14"`
}

// NodeInfo is what the cluster knows of a node beside its Raft address. Members find each other through it.
type NodeInfo struct {
	ID            string `cbor:"1,keyasint"`
	Name          string `cbor:"2,keyasint"`
	PeerAddress   string `cbor:"3,keyasint"` // Raft and forwarding, host:port
	GossipAddress string `cbor:"4,keyasint"`
	Version       string `cbor:"5,keyasint"`
	JoinedAt      int64  `cbor:"6,keyasint"`
	RemovedAt     int64  `cbor:"7,keyasint"`
	// Standby means that the leader may give the node a vote by itself. A non-voter without it waits for an operator. Only
	// [SetStandby] changes it.
	Standby bool `cbor:"8,keyasint,omitempty" level:"6"`
}

// Roster is one version of the ordered list of nodes that hold shares. It governs the windows that begin at or after
// From, up to the next roster's From.
type Roster struct {
	Index uint64   `cbor:"1,keyasint"` // of the log entry that committed it
	From  int64    `cbor:"2,keyasint"` // Unix milliseconds: the greatest horizon before it in the log; 0 for the first
	Nodes []string `cbor:"3,keyasint"` // node ids
	// Whole is true if the roster was committed at Level8 or later. It then keeps a small limit whole on one node.
	Whole bool `cbor:"4,keyasint,omitempty"`
}

// LeaveInfo is a committed Leave. Heir holds the leaver's shares; if Heir has left too, its own heir does.
type LeaveInfo struct {
	Index  uint64 `cbor:"1,keyasint"` // of the log entry that committed it
	Leaver string `cbor:"2,keyasint"` // node ids
	Heir   string `cbor:"3,keyasint"`
	List   []byte `cbor:"4,keyasint"`
	Mark   int64  `cbor:"5,keyasint"` // Unix milliseconds
}

// LimiterState is what the log says about shares.
type LimiterState struct {
	Horizon int64    `cbor:"1,keyasint"` // Unix milliseconds; never falls
	Rosters []Roster `cbor:"2,keyasint"` // oldest first; kept as long as a window that they govern, or the one after it, can be open
	// Leaves lists the leaves, oldest first. A leave is kept while a roster names the leaver, or while the leaver is the heir
	// in a kept leave.
	Leaves []LeaveInfo `cbor:"3,keyasint,omitempty"`
	// Losses has at most one element for each node. It is kept while the node is a member, or a roster or a leave names it.
	Losses []Loss `cbor:"4,keyasint,omitempty" level:"5"`
	Refill uint64 `cbor:"5,keyasint,omitempty" level:"5"` // index of the last RestoreShares that filled the token buckets
	// StandIns has at most one element for each node. It is kept until some minutes after the stand-in has ended.
	StandIns []StandIn `cbor:"6,keyasint,omitempty" level:"5"`
	// Excesses has the latest restore, after the earlier ones whose windows were still open at that time.
	Excesses []Excess `cbor:"7,keyasint,omitempty" level:"8"`
}

// Reset is the present generation of one bucket of the limiter.
type Reset struct {
	Bucket     []byte `cbor:"1,keyasint"` // 16 bytes: its name before any reset
	Generation uint64 `cbor:"2,keyasint"` // index of the log entry that reset it last
	// Until is 0 while the generation is in force. Otherwise the bucket was handed back to its first name: the generation
	// counts in the windows that begin before Until (Unix milliseconds: the greatest horizon before that entry), the first
	// name in all others.
	Until int64 `cbor:"3,keyasint"`
	// Earlier is the last Until of the previous generations, or 0. It is needed while other nodes still use the first name.
	Earlier   int64  `cbor:"8,keyasint"`
	At        int64  `cbor:"4,keyasint"`
	Policy    string `cbor:"5,keyasint"`
	Algorithm uint8  `cbor:"6,keyasint"`
	Window    int64  `cbor:"7,keyasint"`
	Owner     string `cbor:"9,keyasint,omitempty" level:"3"`  // as in ResetBucket
	Fill      int64  `cbor:"10,keyasint,omitempty" level:"3"` // as in ResetTarget
}

// AuditFilter selects audit events; a zero field selects all.
type AuditFilter struct {
	OrganizationID string
	Event          string // an exact event, or a prefix that ends in ".*"
	ActorID        string
	SubjectID      string
	About          string // the actor, the subject, or the owner of the key or balance that is the subject
	Result         string // "success", "failure", "denied"
	Since          int64  // Unix milliseconds, inclusive
	Until          int64  // Unix milliseconds, exclusive
	RequestID      string
}
