package record

import (
	"crypto/sha256"
	"encoding/binary"
	"math"
)

// SchemaVersion numbers the layout below. A different layout needs the next number and a migration.
const SchemaVersion = 1

// HashSize is the length of every hash in a key or a record, in bytes.
const HashSize = sha256.Size

// MaxIdentities is how many identities one user can have. The rules depend on it, so it cannot change within a level.
const MaxIdentities = 100

// Kind is the first byte of a key. It says what the record holds.
type Kind byte

// KindOf returns the kind of a key, which must not be empty.
func KindOf[K string | []byte](key K) Kind { return Kind(key[0]) }

// The kinds of records. In the keys, 0 is a zero byte, and times and numbers are 8 bytes, big endian. Entities are deterministic CBOR.
// The kinds are on disk and in snapshots: never change or reuse one.
const (
	Meta           Kind = 'm' // m<name>: applied index, term and time; schema version; where the log's time fell last
	User           Kind = 'u' // u<user> -> User
	UserName       Kind = 'n' // n<username> -> user
	UserEmail      Kind = 'e' // e<email> -> user
	PastName       Kind = 'f' // f<SHA-256 of a user name>; of accounts that have ended. From level 3 on
	NameClaims     Kind = '?' // ?<SHA-256 of a user name> -> NameClaims. From level 10 on
	Tombstone      Kind = '#' // #k<key>, #t<hash of another record's key> -> Ending. From level 8 on
	Identity       Kind = 'i' // i<provider> 0 <subject> -> Identity
	UserIdentity   Kind = 'I' // I<user> 0 <provider> 0 <subject>
	Org            Kind = 'o' // o<org> -> Organization
	Member         Kind = 'r' // r<org> 0 <user> -> Membership
	UserMember     Kind = 'R' // R<user> 0 <org>
	Invitation     Kind = 'V' // V<org> 0 <user> -> Invitation. From level 3 on; <user> may be a state.AddressID from level 10 on
	UserInvitation Kind = 'U' // U<user> 0 <org>
	InvitationEnd  Kind = 'E' // E<time><org> 0 <user>; time is the record's ExpiresAt
	APIKey         Kind = 'k' // k<key> -> APIKey, LastUsedAt left 0
	KeyHash        Kind = 'h' // h<hash> -> key; present and previous secret
	EarlierSecret  Kind = '6' // 6h<hash> -> SecretSeries of a replaced secret; 6k<key> -> the key's present one. From level 5 on
	Recipient      Kind = '4' // 4<user> 0 <org>; the user was shown the secret of a key there. From level 7 on
	OrgKey         Kind = 'K' // K<org> 0 <key>; keys that are not revoked
	OwnerKey       Kind = 'O' // O<org> 0 <owner> 0 <key>; keys with an owner that are not revoked. From level 4 on
	Revocation     Kind = '3' // 3k<org> 0 <key> -> Revocation; 3o<org> 0 <owner> 0 <key> while it can be undone. From level 8 on
	Owner          Kind = 'z' // z<org> 0 <owner> -> Owner. From level 5 on
	OwnerEnd       Kind = '0' // 0<time><org> 0 <owner>; when a deleted owner needs work. Without <owner>: all of a deleted organization
	Metadata       Kind = 'M' // M<key or org>, M<org> 0 <owner> -> the text of a state.Metadata. From level 4 on
	KeyUse         Kind = 't' // t<key> -> time of last use; from logs older than KeyUsage
	KeyUsage       Kind = 'T' // T<key> -> KeyUsage; the key's row in a KeyUsePage adds to it
	KeyUsePage     Kind = 'Y' // Y<bound> -> rows of the keys up to the id <bound>; 0xff for the last. From level 5 on
	Session        Kind = 's' // s<session> -> Session
	UserSession    Kind = 'S' // S<user> 0 <session>; sessions that have not ended
	SessionEnd     Kind = 'x' // x<time><session>; time is EndedAt, or ExpiresAt while not ended
	Denial         Kind = 'B' // B<hash> -> Denial. From level 3 on
	DenialEnd      Kind = 'C' // C<time><hash>; time is the denial's ExpiresAt, if it has one
	SigningKey     Kind = 'g' // g<sequence> -> SigningKey
	Certificate    Kind = '@' // @<directory> 0 <name> -> Certificate; the account has no name. From level 10 on
	Audit          Kind = 'a' // a<time><event> -> AuditEvent
	OrgAudit       Kind = 'A' // A<org> 0 <time><event>
	AuditTime      Kind = 'b' // b<event> -> time
	Block          Kind = '7' // 7<network> -> StoredBlock. From level 5 on
	BlockNote      Kind = '5' // 5<hash> -> the text of a note that the blocks of a list share. From level 7 on
	Webhook        Kind = '8' // 8 -> []Webhook; 8<name> -> WebhookQueue. From level 5 on
	WebhookEvent   Kind = '9' // 9<name> 0 <number> -> AuditEvent
	Idempotency    Kind = 'd' // d<scope> -> Idempotency
	IdempotencyAge Kind = 'D' // D<time><scope>
	Request        Kind = 'q' // q<request> -> <log index><Result>
	RequestAge     Kind = 'Q' // Q<log index> -> <time><request>
	Secrets        Kind = 'c' // c -> ClusterSecrets
	Limiter        Kind = 'l' // l -> LimiterState
	Node           Kind = 'N' // N<node> -> NodeInfo
	Reset          Kind = 'Z' // Z<bucket> -> Reset
	Pledge         Kind = 'P' // P<time><node> 0 <bucket><number> -> Pledge; time is its Until. From level 4 on
	Quota          Kind = 'F' // F<key of package quota> -> its value. From level 5 on
	Once           Kind = 'w' // w<hash> -> OnceRecord
	OnceEnd        Kind = 'W' // W<time><hash>; time is the record's ExpiresAt
	Settings       Kind = 'p' // p<version> -> Settings
	Level          Kind = 'v' // v -> ClusterLevel
	GossipKeyring  Kind = 'y' // y -> GossipKeyring
	Gone           Kind = 'X' // X<node>; nodes that were removed and of which nothing else is kept
	Horizon        Kind = 'H' // H -> time: the horizon, if it is later than the one in LimiterState
	Issuers        Kind = 'j' // j -> ProviderIssuers
	Storage        Kind = '1' // what tenants have stored; see storage.go. From level 6 on
	UsagePage      Kind = 'G' // G<bound> -> rows of one day up to the name <bound>; <day> 0xff for the last. From level 4 on
	UsageMark      Kind = 'J' // J<run> -> UsageMark; J<run> 0 keys for the run's uses of keys
	UsageExtent    Kind = 'L' // L -> UsageExtent. From level 5 on: Lc -> UsageCoverage; Lr<day><org or tenant> -> UsageRoom
)

// The keys of the records that exist only once. Callers must not change them.
var (
	AtApplied = []byte("mapplied")
	AtSchema  = []byte("mschema")
	AtFall    = []byte("mtimefell")
	AtSecrets = Secrets.Prefix()
	AtLimiter = Limiter.Prefix()
	AtHorizon = Horizon.Prefix()
	AtLevel   = Level.Prefix()

	AtGossipKeyring = GossipKeyring.Prefix()
	AtIssuers       = Issuers.Prefix()
	AtUsageExtent   = UsageExtent.Prefix()
)

// Prefix returns what all keys of the kind begin with.
func (k Kind) Prefix() []byte { return []byte{byte(k)} }

// Key returns the key <kind><id>. Nothing follows the id, so it may hold any byte.
func (k Kind) Key(id string) []byte {
	return append(append(make([]byte, 0, 1+len(id)), byte(k)), id...)
}

// PastNameKey returns the key that reserves the user name of a deleted account. It holds only a hash, because the name is
// personal data.
func PastNameKey(username string) []byte {
	hash := sha256.Sum256([]byte(username))
	return PastName.Key(string(hash[:]))
}

// NameClaimsKey returns the key of the claims to a user name. Like [PastNameKey], it holds only a hash.
func NameClaimsKey(username string) []byte {
	hash := sha256.Sum256([]byte(username))
	return NameClaims.Key(string(hash[:]))
}

// Pair returns the key <kind><a> 0 <b>. a must not hold a 0 byte.
func (k Kind) Pair(a, b string) []byte {
	key := make([]byte, 0, len(a)+len(b)+2)
	key = append(key, byte(k))
	key = append(key, a...)
	key = append(key, 0)
	return append(key, b...)
}

// Timed returns the key <kind><time><rest>. Such keys sort by time.
func (k Kind) Timed(at int64, rest string) []byte {
	key := AppendTime(k.Prefix(), at)
	return append(key, rest...)
}

// Numbered returns the key <kind><index>. Such keys sort by index.
func (k Kind) Numbered(index uint64) []byte {
	return binary.BigEndian.AppendUint64(k.Prefix(), index)
}

// OwnerKeyOf returns the key that lists an API key among its owner's.
func OwnerKeyOf(org, owner, id string) []byte { return OwnerKey.Pair(org, owner+"\x00"+id) }

// OwnerID returns the id of an owner in the keys of Owner, OwnerEnd and Metadata.
func OwnerID(org, owner string) string { return org + "\x00" + owner }

// KeyUseMark returns the key of the mark that says which of a run's uses of keys were added.
func KeyUseMark(run string) []byte { return UsageMark.Pair(run, "keys") }

// OrgAuditKey returns the key that lists an event in its organization's audit log.
func OrgAuditKey(org string, at int64, event string) []byte {
	return append(AppendTime(OrgAudit.Pair(org, ""), at), event...)
}

// AppendTime appends a time so that bytes sort as times do; times before 1970 do not occur and count as 0.
func AppendTime(key []byte, at int64) []byte {
	return binary.BigEndian.AppendUint64(key, uint64(max(at, 0)))
}

// TimeOf returns the time that data begins with, or 0 if data is too short.
func TimeOf(data []byte) int64 {
	if len(data) < 8 {
		return 0
	}
	return int64(min(binary.BigEndian.Uint64(data), math.MaxInt64))
}

// Applied is the record of the last log entry in the state.
type Applied struct {
	Index, Term uint64
	Time        int64 // the log's time, Unix milliseconds at that entry
}

// Encode returns the value of the record.
func (a Applied) Encode() []byte {
	data := binary.BigEndian.AppendUint64(nil, a.Index)
	data = binary.BigEndian.AppendUint64(data, a.Term)
	return binary.BigEndian.AppendUint64(data, uint64(a.Time))
}

// DecodeApplied reads what Encode wrote, and reports whether data has the right length.
func DecodeApplied(data []byte) (Applied, bool) {
	if len(data) != 24 {
		return Applied{}, false
	}
	return Applied{
		Index: binary.BigEndian.Uint64(data),
		Term:  binary.BigEndian.Uint64(data[8:]),
		Time:  int64(binary.BigEndian.Uint64(data[16:])),
	}, true
}

// RequestKey returns the key of the result of a request id.
func RequestKey(id [16]byte) []byte { return Request.Key(string(id[:])) }

// IdentityKey returns the key of an identity.
func IdentityKey(provider, subject string) []byte { return Identity.Pair(provider, subject) }

// UserIdentityKey returns the key that lists an identity among its user's.
func UserIdentityKey(user, provider, subject string) []byte {
	return UserIdentity.Pair(user, string(IdentityKey(provider, subject)[1:]))
}
