package state

// Command is one change of the replicated state. Everything that needs a clock or randomness is in its fields already.
type Command interface {
	// CommandType is the number on disk.
	CommandType() uint16
}

// Envelope wraps every command in the log.
type Envelope struct {
	// RequestID makes retries safe: if the same id was applied within the retention time, the command returns the first result.
	// It is 16 random bytes, made by the node that took the client's request.
	RequestID [16]byte
	// ProposedAt is when the command was proposed, in Unix milliseconds. From level 3 on it becomes the log's time. Below level
	// 3, the log's time is the greatest ProposedAt so far. At every level, 0 leaves the log's time as it is.
	ProposedAt int64
	Command    Command
}

// InitCluster sets the replicated secrets. The first one wins; a later one is refused with CodeConflict.
type InitCluster struct {
	Secrets    ClusterSecrets `cbor:"1,keyasint"`
	SigningKey SigningKey     `cbor:"2,keyasint"`
}

// RegisterUser atomically creates a user, the personal organization, the owner's membership and a first session. Refused with
// CodeUsernameTaken or CodeEmailTaken.
type RegisterUser struct {
	User         User         `cbor:"1,keyasint"`
	Organization Organization `cbor:"2,keyasint"`
	Session      Session      `cbor:"3,keyasint"`
	Audit        []AuditEvent `cbor:"4,keyasint"`
	Idempotency  *Idempotency `cbor:"5,keyasint"`

	Take *EmailTransfer `cbor:"110,keyasint,omitempty" level:"11"`
}

// StartSession wraps a CreateSession or a SignInByIdentity. If that command ends the oldest sessions, the events in Replaced
// are recorded too, with the number of sessions as the last detail, "sessions". Refused like the wrapped command, and with
// CodeInvalid unless exactly one is set.
type StartSession struct {
	ByPassword *CreateSession    `cbor:"1,keyasint"`
	ByIdentity *SignInByIdentity `cbor:"2,keyasint"`
	Replaced   []AuditEvent      `cbor:"3,keyasint"`
	// FactorAt is User.FactorAt as the sign-in has checked it. If it has changed since, the command is refused with CodeNotFound.
	FactorAt int64 `cbor:"4,keyasint,omitempty" level:"6"`
}

// CreateSession adds a session. If the user then has more than MaxSessions live sessions, the longest idle ends
// ("too_many_sessions"). Refused with CodeNotFound if the user is missing, deleted or disabled, or the password hash is no
// longer PasswordHash (the password was changed while this one was being checked).
type CreateSession struct {
	Session      Session      `cbor:"1,keyasint"`
	MaxSessions  int          `cbor:"2,keyasint"`
	Audit        []AuditEvent `cbor:"3,keyasint"`
	PasswordHash string       `cbor:"4,keyasint"` // the one that was checked; "" to skip the comparison
}

// RefreshSession spends a refresh token by compare-and-set. The proposer has checked that the token is genuine (made
// by this cluster for this session). Result.Outcome is
//   - OutcomeRotated: PresentedHash was current; SuccessorHash is now, ExpiresAt with it;
//   - OutcomeReplayed: the token was spent no longer than GraceMillis ago. Result.Count is how many tokens came after its successor: 0 if
//     SuccessorHash is current. Below level 3 this holds for the token that was spent last only;
//   - OutcomeReused: anything else; the session has been ended ("token_reused") and ReuseAudit recorded.
//
// Refused with CodeSessionEnded if the session or its user is gone or expired.
type RefreshSession struct {
	SessionID     string       `cbor:"1,keyasint"`
	PresentedHash []byte       `cbor:"2,keyasint"`
	SuccessorHash []byte       `cbor:"3,keyasint"`
	At            int64        `cbor:"4,keyasint"`
	GraceMillis   int64        `cbor:"5,keyasint"`
	ExpiresAt     int64        `cbor:"6,keyasint"`
	ReuseAudit    []AuditEvent `cbor:"7,keyasint"`
	// Generation is the generation of the successor token. It is 0 below level 3.
	Generation uint64 `cbor:"8,keyasint,omitempty" level:"3"`
	// OrganizationID replaces the session's organization unless it is "". If that changes the session, ChoiceAudit is recorded.
	// If the user is not a member of the resulting organization, the command is refused with CodeNotFound and spends nothing.
	OrganizationID string       `cbor:"9,keyasint,omitempty" level:"3"`
	ChoiceAudit    []AuditEvent `cbor:"10,keyasint,omitempty" level:"3"`
}

// EndSession ends one session of a user. Refused with CodeNotFound if it is not that user's; ending an ended one succeeds.
type EndSession struct {
	SessionID string       `cbor:"1,keyasint"`
	UserID    string       `cbor:"2,keyasint"`
	At        int64        `cbor:"3,keyasint"`
	Reason    string       `cbor:"4,keyasint"`
	Audit     []AuditEvent `cbor:"5,keyasint"`
}

// EndSessions ends all live sessions of a user except ExceptID, which may be empty. Result.Count is their number.
type EndSessions struct {
	UserID   string       `cbor:"1,keyasint"`
	ExceptID string       `cbor:"2,keyasint"`
	At       int64        `cbor:"3,keyasint"`
	Reason   string       `cbor:"4,keyasint"`
	Audit    []AuditEvent `cbor:"5,keyasint"`
}

// SetPassword changes a password by compare-and-set and ends the user's other sessions ("password_changed"). Refused with
// CodeConflict if OldHash is no longer the user's.
type SetPassword struct {
	UserID        string       `cbor:"1,keyasint"`
	OldHash       string       `cbor:"2,keyasint"`
	NewHash       string       `cbor:"3,keyasint"`
	KeepSessionID string       `cbor:"4,keyasint"`
	At            int64        `cbor:"5,keyasint"`
	Audit         []AuditEvent `cbor:"6,keyasint"`
	// MailedTo is the address that got the reset code for this change, or "". It becomes verified. If it is no longer the user's,
	// the command is refused with CodeConflict.
	MailedTo string `cbor:"100,keyasint,omitempty" level:"10"`
}

// CreateOrg makes an organization with its owner. Refused with CodeNotFound if the user is gone, and from level 3 on with
// CodeMembershipLimit if the user has the maximum number of memberships.
type CreateOrg struct {
	Organization Organization `cbor:"1,keyasint"`
	OwnerID      string       `cbor:"2,keyasint"`
	Audit        []AuditEvent `cbor:"3,keyasint"`
	Idempotency  *Idempotency `cbor:"4,keyasint"`
	// Actor is set if a key asks. The owner must then be a member of the key's organization.
	// From level 7 on it may be an operator. The organization then has no members.
	Actor *Actor `cbor:"5,keyasint,omitempty" level:"4"`
}

// Actor is the user or API key that asks for a change in an organization. The rules check its permission again when they apply
// the entry. A user needs a membership with one of the roles. A key must be live, belong to the organization and have the
// scopes. An Actor without roles or scopes has no permissions.
type Actor struct {
	UserID string   `cbor:"1,keyasint"` // set either UserID or KeyID
	KeyID  string   `cbor:"2,keyasint"`
	Roles  []string `cbor:"3,keyasint"` // a user needs one of them
	Scopes []string `cbor:"4,keyasint"` // a key needs all of them
	// Operator stands in place of all other fields. It may create, change, rotate and revoke the keys of any organization.
	// From level 7 on, it has an owner's rights in every organization but the default one, which has no owners.
	Operator bool `cbor:"5,keyasint,omitempty" level:"4"`
}

// CreateKey adds an API key. Refused with CodeForbidden (the actor lacks permission, or the key would grant more than the actor
// has), CodeNotFound (organization gone), CodeConflict (hash or id exists), and from level 3 on CodeKeyLimit.
type CreateKey struct {
	Key         APIKey       `cbor:"1,keyasint"`
	Actor       Actor        `cbor:"2,keyasint"`
	Audit       []AuditEvent `cbor:"3,keyasint"`
	Idempotency *Idempotency `cbor:"4,keyasint"`
}

// UpdateKey changes the fields that are set. Refused with CodeNotFound (gone or revoked) or CodeForbidden.
type UpdateKey struct {
	KeyID        string       `cbor:"1,keyasint"`
	Actor        Actor        `cbor:"2,keyasint"`
	Name         *string      `cbor:"3,keyasint"`
	Scopes       *[]string    `cbor:"4,keyasint"`
	ExpiresAt    *int64       `cbor:"5,keyasint"` // 0: never
	SetRateLimit bool         `cbor:"6,keyasint"`
	RateLimit    int64        `cbor:"7,keyasint"`
	RateWindow   int64        `cbor:"8,keyasint"`
	Audit        []AuditEvent `cbor:"9,keyasint"`

	Owner    *string   `cbor:"20,keyasint,omitempty" level:"4"`
	Metadata *Metadata `cbor:"21,keyasint,omitempty" level:"4"`
	Enabled  *bool     `cbor:"22,keyasint,omitempty" level:"4"`
	Networks *Networks `cbor:"23,keyasint,omitempty" level:"4"`

	IfMatch       []string       `cbor:"70,keyasint,omitempty" level:"5"` // unless empty, it must hold the key's ETag: CodePreconditionFailed
	MetadataPatch *MetadataPatch `cbor:"71,keyasint,omitempty" level:"5"` // in place of Metadata; the result must fit: CodeMetadataLimit

	// ForOrganization lets the organization enable a key that an operator disables with this command.
	ForOrganization bool `cbor:"90,keyasint,omitempty" level:"6"`
}

// RotateKey replaces the secret of a key by compare-and-set on OldHash; the old secret works until PreviousUntil (0: invalid at
// once), and any older secret becomes invalid. Refused with CodeNotFound, CodeForbidden, or CodeConflict (another rotation was
// first).
type RotateKey struct {
	KeyID         string       `cbor:"1,keyasint"`
	Actor         Actor        `cbor:"2,keyasint"`
	OldHash       []byte       `cbor:"3,keyasint"`
	NewHash       []byte       `cbor:"4,keyasint"`
	NewPrefix     string       `cbor:"5,keyasint"`
	At            int64        `cbor:"6,keyasint"`
	PreviousUntil int64        `cbor:"7,keyasint"`
	Audit         []AuditEvent `cbor:"8,keyasint"`
	Idempotency   *Idempotency `cbor:"9,keyasint"`
}

// RevokeKey revokes a key with both its secrets. From level 3 on it also revokes all keys that descend from it (see
// Lineage). For a key with CauseAllKeys, it only changes that to CauseSingle. Refused with CodeNotFound or CodeForbidden.
type RevokeKey struct {
	KeyID string       `cbor:"1,keyasint"`
	Actor Actor        `cbor:"2,keyasint"`
	At    int64        `cbor:"3,keyasint"`
	Audit []AuditEvent `cbor:"4,keyasint"`
}

// RevokeKeyAlone is like RevokeKey, but the key's descendants stay valid. It is also refused with CodeForbidden if the actor is
// a key: otherwise the finder of a leaked key could keep the keys made with it.
type RevokeKeyAlone struct {
	KeyID string       `cbor:"1,keyasint"`
	Actor Actor        `cbor:"2,keyasint"`
	At    int64        `cbor:"3,keyasint"`
	Audit []AuditEvent `cbor:"4,keyasint"`
}

// TouchKeys raises the keys' last use; it never lowers it and ignores unknown ids. Only old logs contain it; nodes propose
// RecordKeyUse.
type TouchKeys struct {
	Keys []KeyUse `cbor:"1,keyasint"`
}

// KeyUse is when a key was last used.
type KeyUse struct {
	KeyID string `cbor:"1,keyasint"`
	At    int64  `cbor:"2,keyasint"`
}

// AppendAudit records events that change nothing else (a failed sign-in).
type AppendAudit struct {
	Events []AuditEvent `cbor:"1,keyasint"`
}

// PutSigningKey adds a key; the previous key gets VerifiesTo = PreviousVerifiesTo. Refused with CodeConflict unless PreviousID
// is the newest.
type PutSigningKey struct {
	Key                SigningKey   `cbor:"1,keyasint"`
	PreviousID         string       `cbor:"2,keyasint"`
	PreviousVerifiesTo int64        `cbor:"3,keyasint"`
	Audit              []AuditEvent `cbor:"4,keyasint"`
}

// Prune removes what ended before the given times: idempotency records, request ids, sessions, audit events (0: keep all), at most Max of each.
type Prune struct {
	IdempotencyBefore int64 `cbor:"1,keyasint"`
	SessionsBefore    int64 `cbor:"2,keyasint"`
	AuditBefore       int64 `cbor:"3,keyasint"`
	RequestsBefore    int64 `cbor:"4,keyasint"`
	Max               int   `cbor:"5,keyasint"`
}

// Horizon raises the time up to which windows may be opened. A lower one changes nothing.
type Horizon struct {
	Until  int64  `cbor:"1,keyasint"`
	Leader string `cbor:"2,keyasint"`
}

// SetRoster commits a new list of nodes that hold shares. Refused with CodeConflict unless PreviousIndex is the newest
// roster's, and if a node has left permanently.
type SetRoster struct {
	Nodes         []string     `cbor:"1,keyasint"`
	PreviousIndex uint64       `cbor:"2,keyasint"`
	KeepFrom      int64        `cbor:"3,keyasint"` // rosters superseded before this time may be dropped
	Audit         []AuditEvent `cbor:"4,keyasint"`
}

// ResetBucket starts a new generation of each bucket, so its counters restart at zero. It also drops old resets that were
// handed back (see Reset.Until). If there are many resets, it hands back the oldest. Refused with CodeTooManyResets if no more
// can be kept. If Owner lacks room for all the buckets, no bucket is reset and Result.Outcome is OutcomeNoRoom.
//
// If a target names a quota, the quota's record is emptied instead. That needs neither a generation nor room.
type ResetBucket struct {
	Buckets []ResetTarget `cbor:"1,keyasint"` // 1 to 64, without duplicates
	At      int64         `cbor:"2,keyasint"`
	Audit   []AuditEvent  `cbor:"3,keyasint"`
	// Owner is the customer who asks for the resets. Customers share a bounded number of them. It is "" for operators, and
	// below level 3.
	Owner string `cbor:"4,keyasint,omitempty" level:"3"`
}

// ResetTarget names a bucket of the limiter.
type ResetTarget struct {
	Bucket    []byte `cbor:"1,keyasint"` // 16 bytes: the name that the limiter gives it before any reset
	Policy    string `cbor:"2,keyasint"` // for people; "" if it is not known
	Algorithm uint8  `cbor:"3,keyasint"` // as the limiter numbers them; 0 if it is not known
	Window    int64  `cbor:"4,keyasint"` // seconds; 0 if it is not known
	// Fill is how long an empty token bucket takes to be full, in seconds, but at most 31 days; 0 if it is not known, and below
	// level 3.
	Fill int64 `cbor:"5,keyasint,omitempty" level:"3"`
	// Quota is the ID of the quota, if the limit is one: 24 bytes. It is empty below level 5.
	Quota []byte `cbor:"6,keyasint,omitempty" level:"5"`
}

// Leave records that a node has left permanently. Heir has stored the leaver's List and holds its shares from now on.
//
// Refused with CodeConflict if the leaver has already left, or if the heir has left or was removed. It is also refused if an
// entry after Applied made the leaver an heir: the list lacks that inheritance and must be written again.
type Leave struct {
	Leaver  string       `cbor:"1,keyasint"`
	Heir    string       `cbor:"2,keyasint"`
	List    []byte       `cbor:"3,keyasint"` // SHA-256 of the list that the heir stored
	Mark    int64        `cbor:"4,keyasint"` // Unix milliseconds: the leaver acted in no window that begins later
	Applied uint64       `cbor:"5,keyasint"` // index of the newest Leave that the list takes into account, 0 for none
	Audit   []AuditEvent `cbor:"6,keyasint"`
}

// PutNode records a node's addresses and version.
type PutNode struct {
	Node NodeInfo `cbor:"1,keyasint"`
}

// Barrier changes nothing; a node that has applied it has applied all before it.
type Barrier struct{}

func (InitCluster) CommandType() uint16    { return TypeInitCluster }
func (RegisterUser) CommandType() uint16   { return TypeRegisterUser }
func (CreateSession) CommandType() uint16  { return TypeCreateSession }
func (StartSession) CommandType() uint16   { return TypeStartSession }
func (RefreshSession) CommandType() uint16 { return TypeRefreshSession }
func (EndSession) CommandType() uint16     { return TypeEndSession }
func (EndSessions) CommandType() uint16    { return TypeEndSessions }
func (SetPassword) CommandType() uint16    { return TypeSetPassword }
func (CreateOrg) CommandType() uint16      { return TypeCreateOrg }
func (CreateKey) CommandType() uint16      { return TypeCreateKey }
func (UpdateKey) CommandType() uint16      { return TypeUpdateKey }
func (RotateKey) CommandType() uint16      { return TypeRotateKey }
func (RevokeKey) CommandType() uint16      { return TypeRevokeKey }
func (RevokeKeyAlone) CommandType() uint16 { return TypeRevokeKeyAlone }
func (TouchKeys) CommandType() uint16      { return TypeTouchKeys }
func (AppendAudit) CommandType() uint16    { return TypeAppendAudit }
func (PutSigningKey) CommandType() uint16  { return TypePutSigningKey }
func (Prune) CommandType() uint16          { return TypePrune }
func (Horizon) CommandType() uint16        { return TypeHorizon }
func (SetRoster) CommandType() uint16      { return TypeSetRoster }
func (Leave) CommandType() uint16          { return TypeLeave }
func (PutNode) CommandType() uint16        { return TypePutNode }
func (ResetBucket) CommandType() uint16    { return TypeResetBucket }
func (Barrier) CommandType() uint16        { return TypeBarrier }
