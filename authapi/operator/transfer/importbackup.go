package transfer

import (
	"context"
	"net/http"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// errNoDryRun is the answer to a dry run with a backup's lines. Only the rules know what becomes of those.
func errNoDryRun() error {
	return web.NewProblem(http.StatusUnprocessableEntity, "invalid_input",
		"dry_run: the lines of `sluice backup export` have no dry run; read them, and leave out those that you do not want")
}

// importBackup applies the lines of a backup in their order, one command after another.
func (m *Importer) importBackup(ctx context.Context, lines []importedRow, report *ImportReport) error {
	if len(lines) == 0 {
		return nil
	}
	if err := m.Cluster.CatchUpToWrite(); err != nil {
		return err
	}
	lines, err := m.prepareUsers(lines, report)
	if err != nil {
		return err
	}
	for len(lines) > 0 {
		var cmd state.ImportBackup
		for i, size := 0, 0; i < min(len(lines), importRows); i++ {
			size += lines[i].size
			if i > 0 && size > importBatch {
				break
			}
			cmd.Rows = append(cmd.Rows, *lines[i].backup)
		}
		result, err := m.Cluster.Propose(ctx, cmd)
		if err != nil {
			return err
		}
		if err := m.settleBackup(ctx, lines[:len(result.Rows)], result.Rows, report); err != nil {
			return err
		}
		lines = lines[len(result.Rows):]
	}
	return nil
}

// prepareUsers returns the lines that can be proposed. It encrypts the seeds of second factors under the present key.
func (m *Importer) prepareUsers(lines []importedRow, report *ImportReport) (ready []importedRow, err error) {
	for _, line := range lines {
		user := line.backup.User
		if user == nil {
			ready = append(ready, line)
			continue
		}
		old, err := m.State.User(user.ID)
		switch {
		case err != nil:
			return nil, err
		case old != nil && old.DeletedAt == 0:
			report.Exist++
		case !m.resealSeed(user):
			report.fail(line.line, "invalid_line", "record: no key of this node decrypts the user's second factor; "+
				"put the backup's key.secret into secrets.previous_key_file, and import again")
		default:
			m.Passwords.Learn(user.PasswordHash)
			if m.State.Level() < state.Level16 { // the backup may have a higher level than the cluster
				user.Origin = ""
			}
			if err := m.takeBackEmail(&line); err != nil {
				return nil, err
			}
			ready = append(ready, line)
		}
	}
	return ready, nil
}

// takeBackEmail lets a backup's user take the address from a locked account.
func (m *Importer) takeBackEmail(line *importedRow) (err error) {
	row := line.backup
	row.Take, err = m.TransferEmail(row.User, row.User.Email, "reason", "import")
	if row.Take == nil {
		return err
	}
	encoded, err := state.Marshal(row)
	line.size = len(encoded)
	return err
}

// resealSeed reports false if the user has a seed that this node cannot decrypt.
func (m *Importer) resealSeed(user *state.User) bool {
	if user.FactorAt == 0 {
		return true
	}
	fresh, err := m.Sealer.Reseal(state.SeedPurpose(user.ID), user.SealedSeed())
	if fresh != nil {
		user.SetSealedSeed(fresh)
	}
	return err == nil
}

// settleBackup counts the lines of one command, and records their events. codes are the command's results.
func (m *Importer) settleBackup(ctx context.Context, lines []importedRow, codes string, report *ImportReport) error {
	var events []state.AuditEvent
	var keys []state.ImportRow
	var done []byte
	owners := map[string]int{}
	for i, line := range lines {
		row, code := line.backup, codes[i]
		if e := backupError(row, code); e.Code != "" {
			report.fail(line.line, e.Code, e.Detail)
		}
		returned := code == state.RowDone || code == state.RowNewerSecret || code == state.RowRestricted
		switch {
		case code == state.RowExists:
			report.Exist++
		case code == state.RowUpdated && row.Key.RevokedAt != 0:
			report.Updated++
			events = append(events, m.events("api_key.revoked", row.Key.OrganizationID, replica.KindKey, row.Key.ID, "name", row.Key.Name)...)
		case code == state.RowUpdated:
			report.Updated++
			events = append(events, m.events("api_key.updated", row.Key.OrganizationID, replica.KindKey, row.Key.ID)...)
		case !returned:
		case row.User != nil:
			report.Users++
			events = append(events, m.events("user.imported", row.User.PersonalOrg, replica.KindUser, row.User.ID)...)
		case row.Organization != nil:
			report.Returned++
			events = append(events, m.events("organization.imported", row.Organization.ID, replica.KindOrganization, row.Organization.ID)...)
		case row.Member != nil:
			report.Returned++
			member, err := m.State.Membership(row.Member.OrganizationID, row.Member.UserID) // its role may be newer than the row's
			if err != nil {
				return err
			}
			if member != nil {
				events = append(events, m.events("member.added", member.OrganizationID, replica.KindUser, member.UserID, "role", member.Role)...)
			}
		case row.Owner != nil:
			report.Owners++
			owners[row.Owner.OrganizationID]++
		default:
			report.Keys++
			keys, done = append(keys, state.ImportRow{Key: row.Key}), append(done, state.RowDone)
		}
	}
	if err := m.appendAudit(ctx, events); err != nil {
		return err
	}
	if err := m.auditOwners(ctx, owners); err != nil {
		return err
	}
	return m.auditKeys(ctx, keys, string(done))
}

// backupError returns what the operator must be told about a row's result, or the zero value.
func backupError(row *state.BackupRow, code byte) ImportError {
	var name, alone string
	switch {
	case row.User != nil:
		name, alone = row.User.ID, "was deleted after the backup; to undo that too, export it with --user"
	case row.Organization != nil:
		name, alone = row.Organization.ID, "was deleted separately; to undo that too, export it with --organization"
	case row.Member != nil:
		name, alone = row.Member.UserID+" in "+row.Member.OrganizationID, "was removed after the backup, and stays removed"
	case row.Owner != nil:
		name, alone = "the owner "+web.Printable(row.Owner.ID), "was deleted separately; to undo that too, export it with --owner"
	default:
		name, alone = row.Key.ID, "was revoked with its owner; to undo that deletion too, export the owner with --owner"
	}
	var detail string
	problem := state.CodeConflict
	switch code {
	case state.RowDone, state.RowExists, state.RowUpdated:
		return ImportError{}
	case state.RowDeletedAlone:
		detail = alone
	case state.RowRevoked:
		detail = "was revoked after the backup, and stays revoked"
	case state.RowKeyTaken:
		detail = "its secret was replaced after the backup, or belongs to another key"
	case state.RowNewerSecret:
		problem, detail = "differs", "was restored as disabled, because it was rotated after the backup; enable it if you know who has its newer secret"
	case state.RowRestricted:
		problem, detail = "differs", "was restored as disabled, because its owner, scopes or networks were changed after the backup; check them, and enable it"
		if row.User != nil {
			detail = "was restored without a password, second factor, identity or address that was changed after the backup, " +
				"or that another user has now; see `sluice user show`, and run `sluice user set-password` if needed"
		}
	case state.RowNoOwner:
		problem, detail = state.CodeNotFound, "its organization, its user or the key that created it does not exist; import that first"
	case state.RowUsernameTaken:
		problem, detail = state.CodeUsernameTaken, "another user has this name"
	case state.RowConflict:
		detail = "its id is taken, there is no capacity, or its owner is still being deleted"
	default:
		problem, detail = "invalid_line", "the record cannot be stored"
	}
	return ImportError{Code: problem, Detail: name + ": " + detail}
}
