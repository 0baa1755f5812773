package operator

import (
	"context"
	"io"

	"sluice/authapi/operator/transfer"
	"sluice/raftfsm/state"
)

// This file offers the imports and exports of package transfer.

const (
	// ImportPiece is how many lines the command line sends in one call of an import. A key finds its owner only in the same piece or
	// an earlier one.
	ImportPiece = transfer.ImportPiece
	// DeletionsKept is for how long the cluster knows which secrets and members had ended before a deletion.
	DeletionsKept = transfer.DeletionsKept
)

type (
	// ImportReport says what became of the lines of an import.
	ImportReport = transfer.ImportReport
	// ImportError says why a line was refused. The line changed nothing, unless the code is "differs".
	ImportError = transfer.ImportError
	// RefusedOwner is an owner for which an import adds no keys.
	RefusedOwner = transfer.RefusedOwner
	// GeneratedName is a user name that an import made.
	GeneratedName = transfer.GeneratedName
	// Export is a snapshot of the state from which an export is written.
	Export = transfer.Export
)

// Importer imports in the name of an operator.
type Importer struct {
	s  *Service
	by Operator
}

// Importer returns an Importer whose audit events name by.
func (s *Service) Importer(by Operator) Importer { return Importer{s, by} }

// Import is [Service.Import].
func (m Importer) Import(ctx context.Context, r io.Reader, firstLine int, dryRun bool) (ImportReport, error) {
	s, by := m.s, m.by
	importer := transfer.Importer{
		State: s.cfg.State, Cluster: s.cfg.Cluster, Settings: s.cfg.Settings, Sealer: s.cfg.Sealer, Passwords: s.cfg.Passwords, Accounts: s.cfg.Accounts,
		Owners: s.cfg.Owners, Clock: s.cfg.Clock, Auth: s.cfg.Auth,
		Event: by.event, CatchUpOnLocked: s.catchUpOnLocked, WithoutActor: withoutActor,
		Warn: Warn, UnlistedAdvice: unlistedAdvice,
		WithOrganization: func(ctx context.Context, id string) (context.Context, error) { return s.withOrganization(ctx, by, id) },
		Disable: func(ctx context.Context, id string) error {
			_, err := s.setDisabled(ctx, by, id, true, "")
			return err
		},
		TransferEmail: func(user *state.User, email string, detail ...string) (*state.EmailTransfer, error) {
			return s.transferEmail(by, user, email, detail...)
		},
	}
	return importer.Import(ctx, r, firstLine, dryRun)
}

// HashImportKey is [transfer.HashImportKey].
func HashImportKey(line []byte) []byte { return transfer.HashImportKey(line) }

// WriteExport is [transfer.WriteExport].
func WriteExport(w io.Writer, from Export) error { return transfer.WriteExport(w, from) }

// WriteBackupLines is [transfer.WriteBackupLines].
func WriteBackupLines(w io.Writer, rows []state.BackupRow) error {
	return transfer.WriteBackupLines(w, rows)
}
