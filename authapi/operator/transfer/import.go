package transfer

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"sluice/authapi/account/organization"
	"sluice/authapi/credential"
	"sluice/authapi/operator/importfile"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/base/textfile"
	"sluice/raftfsm/state"
)

const (
	// maxImportLine bounds a line of an import, in bytes. maxBackupLine bounds that of a backup, which holds a whole record in base64.
	maxImportLine = 32 << 10
	maxBackupLine = 128 << 10
	// importBatch is how many bytes of rows go into one command at most, importRows how many rows.
	importBatch = 56 << 10
	importRows  = 512
	// importsAtOnce is how many commands are under way at a time: while Raft syncs some, others are applied. Other writes may
	// have to wait for this many commands.
	importsAtOnce = 16
	// maxImportErrors bounds the errors in one report.
	maxImportErrors = 1000
)

// ImportReport says what became of the lines of an import.
type ImportReport struct {
	Lines  int `json:"lines"`
	Users  int `json:"users"`    // that were added
	Keys   int `json:"api_keys"` // that were added
	Owners int `json:"owners"`   // that were added
	// Organizations counts those that became sellers or got overrides. Spent counts the quotas whose earlier use was set.
	Organizations int `json:"organizations"`
	Spent         int `json:"spent"`
	// Returned counts the organizations and memberships that were added from a backup.
	Returned int `json:"returned"`
	// HeaderKeys is always 0: an imported key works in every header.
	HeaderKeys int `json:"api_keys_without_prefix"`
	Exist      int `json:"exist"` // whose records were there already, and equal them
	// Updated counts the lines that took access away from an existing record, gave a user a first password, or had a backup's newer key.
	Updated int `json:"updated"`
	Failed  int `json:"failed"` // lines that were refused
	// LeftOut counts the skipped lines of an export: organizations, members and revoked keys. Unhashed counts its keys without
	// a hash, which exports do not include.
	LeftOut  int `json:"left_out"`
	Unhashed int `json:"api_keys_without_hash"`
	// Names are the user names generated for people whose own were invalid or taken.
	Names []GeneratedName `json:"made_usernames"`
	// Errors describes the first 1,000 refused lines, sorted by line.
	Errors []ImportError `json:"errors"`
	// RefusedOwners are the owners whose lines were refused. Later calls of the same import repeat them in lines of type refused_owner.
	RefusedOwners []RefusedOwner `json:"refused_owners,omitempty"`
}

// RefusedOwner is an owner for which an import adds no keys.
type RefusedOwner struct {
	OrganizationID string `json:"organization_id"`
	Owner          string `json:"owner"`
}

// ImportError says why a line was refused. The line changed nothing, unless the code is "differs".
type ImportError struct {
	Line   int    `json:"line"`
	Code   string `json:"code"` // "invalid_line", "differs", or one of the state machine's
	Detail string `json:"detail"`
}

// importLine is a line of an import. All that an export writes is in it. lineFields says which type takes which field.
type importLine struct {
	Type string `json:"type"`
	ID   string `json:"id"`

	Username       string `json:"username"`
	Email          string `json:"email"`
	Verified       *bool  `json:"email_verified"`
	PasswordHash   string `json:"password_hash"`
	DisabledAt     string `json:"disabled_at"`
	KeepSellerKeys *bool  `json:"keep_seller_keys"`

	Name           string                      `json:"name"`
	Owner          string                      `json:"owner"`
	OrganizationID string                      `json:"organization_id"`
	SHA256         string                      `json:"sha256"`
	Key            *string                     `json:"key"` // in place of SHA256
	Prefix         string                      `json:"prefix"`
	Scopes         []string                    `json:"scopes"`
	Environment    string                      `json:"environment"`
	ExpiresAt      string                      `json:"expires_at"`
	RateLimit      *organization.RateLimitBody `json:"rate_limit"`

	// Owner above hides KeyFields.Owner, because it can also name a user. In a user's line, Metadata belongs to the personal
	// organization.
	organization.KeyFields
	DisabledBy string `json:"disabled_by"`

	CreatedAt string `json:"created_at"`
	sellerFields

	// Fields that an export writes.
	PersonalOrg string          `json:"personal_organization_id"`
	CreatedBy   json.RawMessage `json:"created_by"`
	RevokedAt   string          `json:"revoked_at"`
	RotatedAt   string          `json:"rotated_at"`
	HasPassword json.RawMessage `json:"has_password"`
	Personal    json.RawMessage `json:"personal"`
	Plan        json.RawMessage `json:"plan"`
	UserID      json.RawMessage `json:"user_id"`
	Role        json.RawMessage `json:"role"`
	Invited     json.RawMessage `json:"invited_email"`

	RateLimitByOperator bool `json:"rate_limit_by_operator"`

	Record []byte `json:"record"` // in the lines of a backup
}

// importedRow is a line that can be proposed.
type importedRow struct {
	line int
	row  state.ImportRow
	size int
	// fields are the names of the line's fields. An empty id, personal_organization_id, created_at, scopes or email_verified is left out.
	fields []string
	// selling is set in place of row for an owner, or for an organization that is a seller, has overrides or is disabled.
	selling *importLine
	// suspended means that the line has disabled its organization.
	suspended bool
	// backup is set in place of row for the line of a backup.
	backup *state.BackupRow
	// givesID marks a line that has its own id, or that of a personal organization.
	givesID bool
	// leftOut marks a valid line that is skipped. unhashed marks that the reason is a missing key hash.
	leftOut, unhashed bool
	// given is the address or id by which a key's line names its owner.
	given string
	// made marks a user who has got a generated name. tries counts those names.
	made  bool
	tries int
	// claim is set if the line is invalid and has a username.
	claim *state.NameClaim
	// invalidOwner is set if the line is invalid and names an owner. It has only the fields that could be read.
	invalidOwner *importLine
	// reminder marks a line that only names the invalidOwner of an earlier call. The report does not count it.
	reminder bool
}

// Import reads users, owners and keys from NDJSON. Each line is either applied whole or reported with its number, counted from
// firstLine. Users are applied before keys. For existing records, see reimport. With dryRun nothing is changed.
//
// Errors: those of r, state.ErrUnavailable and state.ErrUnknown. Lines are applied while later ones are read, so some may have
// been applied before an error. It is safe to send all lines again.
func (m *Importer) Import(ctx context.Context, r io.Reader, firstLine int, dryRun bool) (ImportReport, error) {
	report := ImportReport{Errors: []ImportError{}, Names: []GeneratedName{}}
	ctx = replica.WithWatcher(ctx, nil) // the review sums up the lines
	keys := m.newReview()
	var err error
	if dryRun {
		err = m.tryImport(ctx, r, firstLine, &report, keys)
	} else {
		err = m.applyImport(ctx, r, firstLine, &report, keys)
	}
	report.sort()
	m.Warn(ctx, keys.Warnings()...)
	return report, err
}

func (r *ImportReport) sort() {
	slices.SortStableFunc(r.Errors, func(a, b ImportError) int { return a.Line - b.Line })
	slices.SortFunc(r.Names, func(a, b GeneratedName) int { return a.Line - b.Line })
}

// read counts a line, and reports whether it is a row.
func (r *ImportReport) read(line *importedRow, wrong string) bool {
	if line.reminder {
		return false
	}
	r.Lines++
	switch {
	case wrong != "":
		r.fail(line.line, "invalid_line", wrong)
	case line.unhashed:
		r.Unhashed++
	case line.leftOut:
		r.LeftOut++
	default:
		return true
	}
	return false
}

func (r *ImportReport) fail(line int, code, detail string) {
	r.Failed++
	if len(r.Errors) < maxImportErrors {
		r.Errors = append(r.Errors, ImportError{Line: line, Code: code, Detail: detail})
	}
}

// readImport calls each for every line, in order, with its row or what is wrong with it.
func (m *Importer) readImport(r io.Reader, firstLine int, each func(line importedRow, wrong string) error) error {
	lines := bufio.NewReaderSize(r, maxBackupLine)
	if firstLine == 1 {
		head, _ := lines.Peek(importfile.HeadSize) // a read error shows again at the first line
		if problem := importfile.Problem(head); problem != "" {
			return each(importedRow{line: 1}, problem)
		}
	}
	for number := firstLine; ; number++ {
		text, err := lines.ReadSlice('\n')
		long := errors.Is(err, bufio.ErrBufferFull)
		if long {
			text = bytes.Clone(text)
		}
		for errors.Is(err, bufio.ErrBufferFull) {
			_, err = lines.ReadSlice('\n')
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if text = bytes.TrimSpace(bytes.TrimPrefix(text, []byte(textfile.Mark))); len(text) > 0 || long {
			line, detail := importedRow{line: number}, lineTooLong
			if !long {
				line, detail = m.importRow(text)
				line.line = number
			}
			if detail != "" {
				line.claim, line.invalidOwner = claimOfInvalid(text), ownerOfInvalid(text)
			} else if !line.leftOut && line.backup == nil {
				if err := m.avoidLocked(&line.row); err != nil {
					return err
				}
				encoded, wrong := state.Marshal(line.row)
				if wrong != nil {
					return fmt.Errorf("encode import: %w", wrong)
				}
				line.size = len(encoded)
			}
			if wrong := each(line, detail); wrong != nil {
				return wrong
			}
		}
		if err != nil {
			return nil
		}
	}
}

var lineTooLong = fmt.Sprintf("is longer than %d KiB", maxImportLine>>10)

var importedID = regexp.MustCompile(`^(usr|key|org)_[0-7][0-9a-hjkmnp-tv-z]{25}$`)

// ownID reports whether an id is one that a cluster of this program made for its kind.
func ownID(id, kind string) bool {
	return importedID.MatchString(id) && strings.HasPrefix(id, kind+"_")
}

// importRow makes a row of a line; detail says what is wrong with it.
func (m *Importer) importRow(text []byte) (row importedRow, detail string) {
	var l importLine
	switch detail = importfile.DecodeLine(text, &l); {
	case detail == "" && l.Record != nil:
		return backupRow(text, l.Record)
	case len(text) >= maxImportLine:
		return row, lineTooLong
	case detail != "":
		return row, detail
	}
	fields, detail := readFields(l.Type, text)
	switch {
	case detail != "":
		return row, detail
	case l.Type == "refused_owner":
		return importedRow{invalidOwner: &l, reminder: true}, ""
	case l.Type == "owner" && !web.PlainID(l.OrganizationID):
		return row, "organization_id: must be the id of the owner's organization"
	case l.Type == "owner", l.Type == "organization" && (l.Seller || l.Overrides != nil || l.DisabledAt != ""):
		return importedRow{selling: &l, fields: fields}, ""
	case l.Type == "organization", l.Type == "member":
		return importedRow{leftOut: true}, ""
	}
	now := m.Clock()
	created := now.UnixMilli()
	if l.CreatedAt != "" {
		if created, detail = importfile.ParseTime(l.CreatedAt); detail != "" {
			return row, "created_at: " + detail
		}
	}
	if l.ID != "" && !ownID(l.ID, map[bool]string{true: web.IDUser, false: web.IDKey}[l.Type == "user"]) {
		return row, "id: must be a Sluice id of this kind; omit it to get a new one"
	}
	if l.Type == "user" {
		row, detail = m.importUserRow(&l, fields, created)
	} else {
		row, detail = m.importKeyRow(&l, created)
	}
	row.fields = slices.DeleteFunc(fields, func(name string) bool {
		return (name == "id" && l.ID == "") || (name == "personal_organization_id" && l.PersonalOrg == "") ||
			(name == "created_at" && l.CreatedAt == "") || (name == "scopes" && l.Scopes == nil) || (name == "email_verified" && l.Verified == nil)
	})
	return row, detail
}

// revokedKeyRow makes a row of the line of a revoked key. Such a row is never stored. Its hash alone says which key it revokes.
func (m *Importer) revokedKeyRow(l *importLine) (row importedRow, detail string) {
	key := new(state.APIKey)
	switch key.RevokedAt, detail = importfile.ParseTime(l.RevokedAt); {
	case detail != "":
		return row, "revoked_at: " + detail
	case key.RevokedAt > m.Clock().Add(time.Minute).UnixMilli(): // clocks differ
		return row, "revoked_at: is in the future; use expires_at for a key that still works"
	}
	key.Hash, detail = l.keyHash()
	return importedRow{row: state.ImportRow{Key: key}}, detail
}

// revokes reports whether the line is that of a revoked key.
func (l *importedRow) revokes() bool { return l.row.Key != nil && l.row.Key.RevokedAt != 0 }

func (m *Importer) importKeyRow(l *importLine, created int64) (row importedRow, detail string) {
	exported := l.CreatedBy != nil
	switch {
	case exported && l.SHA256 == "" && l.Key == nil:
		return importedRow{leftOut: true, unhashed: true}, ""
	case l.RevokedAt != "":
		return m.revokedKeyRow(l)
	}
	name, wrong := web.CheckName(l.Name)
	key := state.APIKey{ID: l.ID, Name: name, Prefix: l.Prefix, Environment: l.Environment, CreatedAt: created, OrganizationID: l.OrganizationID}
	if key.ID == "" {
		key.ID = web.NewID(web.IDKey, m.Clock())
	}
	if key.Hash, detail = l.keyHash(); detail != "" {
		return row, detail
	}
	if placeholders()[[32]byte(key.Hash)] {
		return row, "key or sha256: stands for a missing value, such as null, or for a mask; give the real key, or remove the line"
	}
	if wrong != "" {
		return row, "name: " + wrong
	}
	if len(key.Prefix) > organization.MaxPrefix {
		return row, "prefix: must have at most 32 characters"
	}
	if web.Printable(key.Prefix) != key.Prefix {
		return row, "prefix: must be printable ASCII: the first characters of the key"
	}
	if key.Scopes, wrong = m.Settings.Live().CheckScopes(l.Scopes); wrong != "" {
		return row, "scopes: " + wrong
	}
	switch key.Environment {
	case "":
		key.Environment = credential.EnvLive
	case credential.EnvLive, credential.EnvTest:
	default:
		return row, `environment: must be "live" or "test"`
	}
	var ok bool
	if l.ExpiresAt != "" {
		if key.ExpiresAt, wrong = importfile.ParseTime(l.ExpiresAt); wrong != "" {
			return row, "expires_at: " + wrong
		}
	}
	if l.RotatedAt != "" {
		if key.RotatedAt, wrong = importfile.ParseTime(l.RotatedAt); wrong != "" {
			return row, "rotated_at: " + wrong
		}
	}
	// The limit of an exported key may be a customer's own wish, which the plan has capped so far.
	uncapped := l.RateLimit != nil && (!exported || l.RateLimitByOperator)
	if l.RateLimit != nil {
		if fields := organization.CheckRateLimit(*l.RateLimit); len(fields) > 0 {
			return row, fields[0].Field + ": " + fields[0].Detail
		}
		key.RateLimit, key.RateWindow = l.RateLimit.Limit, l.RateLimit.RateWindow()
	}
	if wrong = l.fillKey(&key); wrong != "" {
		return row, wrong
	}
	owner := ""
	switch {
	case l.Owner == "" && l.OrganizationID == "":
		return row, "needs owner (a user name, address or id, for its personal organization) or organization_id"
	case strings.Contains(l.Owner, "@"):
		if _, ok = web.NormalEmail(l.Owner); !ok {
			return row, "owner: is not an e-mail address"
		}
		row.given = l.Owner
	case l.Owner != "":
		if owner, ok = web.NormalUsername(l.Owner); !ok {
			return row, "owner: is not a user name; an e-mail address is also accepted"
		}
		if ownID(owner, web.IDUser) { // it is also a valid username, which counts if no user has this id
			row.given = owner
		}
	case len(l.OrganizationID) > 64 || strings.IndexByte(l.OrganizationID, 0) >= 0:
		return row, "organization_id: is not an organization's id"
	}
	row.row, row.givesID = state.ImportRow{Key: &key, Owner: owner, Uncapped: uncapped}, l.ID != ""
	return row, ""
}

// fillKey copies organization.KeyFields from a line to a key, and returns the first mistake or "". Beside organization_id,
// owner is the key's field and is removed from the line. Otherwise it names a user.
func (l *importLine) fillKey(key *state.APIKey) string {
	if wrong := l.Fill(key); len(wrong) > 0 {
		return wrong[0].Field + ": " + wrong[0].Detail
	}
	if l.OrganizationID != "" && l.Owner != "" {
		if wrong := organization.CheckOwner(l.Owner); wrong != "" {
			return "owner: " + wrong
		}
		key.Owner, l.Owner = l.Owner, ""
	}
	if key.DisabledBy == "" && l.DisabledBy != "" {
		return `disabled_by: needs "enabled": false`
	}
	if l.DisabledBy == state.ByOperator || l.DisabledBy == state.ByLeak {
		key.DisabledBy = l.DisabledBy
	}
	return ""
}

// rowErrors says what the state machine's codes mean.
var rowErrors = map[byte]ImportError{
	state.RowUsernameTaken: {Code: "username_taken", Detail: "another user, with another e-mail address, has this name or had it"},
	state.RowEmailTaken:    {Code: "email_taken", Detail: "another user has this e-mail address"},
	state.RowNoOwner:       {Code: "not_found", Detail: "there is no such owner or organization"},
	state.RowKeyTaken:      {Code: "conflict", Detail: "this key belongs to another organization, or was revoked or replaced"},
	state.RowConflict:      {Code: "conflict", Detail: "the id is taken"},
	rowRefusedOwner:        {Code: "invalid_line", Detail: "owner: the line of this owner was refused, so the key would work without its terms; correct that line"},
	rowEmailChanged:        {Code: "differs", Detail: "email: this user has another address now; put that address in the line"},
	rowContestedOwner:      {Code: "conflict", Detail: "owner: an import has refused or renamed a user with this name, and another account has it; give the owner's e-mail address or id"},
	rowUnprovenOwner:       {Code: "conflict", Detail: "owner: anyone may have registered this account, because its address is not verified; if it belongs to the person you mean, give its id as the owner"},
	state.RowLockedOwner:   {Code: "conflict", Detail: "owner: a locked account has this name, and anyone may have registered it; give the owner's e-mail address or id"},
	state.RowInvalid:       {Code: "invalid_line", Detail: "the record cannot be stored"},
}

func (r *ImportReport) count(item *importedRow, code byte) {
	switch {
	case code == state.RowDone && item.row.Key != nil:
		r.Keys++
	case code == state.RowDone:
		r.Users++
		if user := item.row.User; item.made {
			r.Names = append(r.Names, GeneratedName{Line: item.line, Username: user.Username, Email: user.Email})
		}
	default:
		e, known := rowErrors[code]
		if !known {
			e = ImportError{Code: "internal_error", Detail: "the cluster returned a result that this version does not know"}
		}
		r.fail(item.line, e.Code, e.Detail)
	}
}
