package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm"
	"sluice/raftfsm/backupfile"
	"sluice/raftfsm/state"
)

// A backup comes into a running cluster in this order, on the leader:
//
//  1. All of it is on this node's disk and was checked, its secrets can be opened, what it lacks is counted, the members
//     have checked its settings, and the caller is told which settings differ: until here nothing has changed.
//  2. The horizon is raised, so that limits go on deciding while nothing can be committed.
//  3. The leader blocks proposals, so that no more reach Raft. A barrier waits until the earlier ones are applied.
//  4. The backup is merged with what stays the cluster's own as of that moment (raftfsm.Moment.WriteReplaced).
//     The result also has the restore's audit event.
//  5. The result goes through the log in parts, and one last entry switches every node to it (consensus.Raft.ReplaceState).
//
// Step 5 fails if the leader or the members have changed since step 3. Until its last entry, a crash or an error leaves the accounts
// unchanged. So the cluster has either all of the backup or none of it.
//
// Below level 15, and with one member, Raft installs the result as a snapshot instead. A leader that fails then can be left
// with the backup alone. It notices that at the next leader's first append, and refuses requests.
const (
	// minRestoreTime and membership.MaxRestoreTime bound how far ahead the horizon is put, and with it how long a restore may take from there
	// on: a second more for each restoreRate bytes of the backup. The call itself has restoreTimeout.
	minRestoreTime = 2 * time.Minute
	restoreRate    = 4 << 20
)

// RestoreOptions say what a restore may replace.
type RestoreOptions struct {
	// Replace is the id of the cluster whose accounts are to be replaced; "" if the cluster has no accounts, and can run
	// the backup's settings.
	Replace string
	// RevokeSessions ends all sessions of the backup.
	RevokeSessions bool
	// DryRun checks the backup and counts what would be lost, but changes nothing. It needs no Replace.
	DryRun bool
	// KeepLevel refuses a backup that would raise the cluster's level.
	KeepLevel bool
}

// receiveBackup keeps an uploaded backup's snapshot on the disk, checked whole.
func (sv *Service) receiveBackup(r io.Reader) (file *os.File, header backupfile.Header, contents raftfsm.Contents, err error) {
	dir, err := sv.cfg.Data.Sub(datadir.RestoreDir)
	if err != nil {
		return nil, header, contents, err
	}
	if file, err = os.CreateTemp(dir, "backup-*.tmp"); err != nil {
		return nil, header, contents, err
	}
	defer func() {
		if err != nil {
			dropFile(file)
			file = nil
		}
	}()
	upload := &io.LimitedReader{R: r, N: math.MaxInt64}
	err = sv.writeWithinRoom(file, func(w io.Writer) error {
		_, err := io.Copy(w, upload)
		return err
	})
	if lack, ok := errors.AsType[*consensus.LackOfRoom](err); ok {
		_, _ = io.Copy(io.Discard, upload) // to learn its size, and so that the sender reads the response
		err = lack.Refusal(math.MaxInt64-upload.N, 0)
	}
	if err != nil {
		return
	}
	if _, err = file.Seek(0, io.SeekStart); err != nil {
		return
	}
	header, contents, err = backupfile.Inspect(file, nil)
	return
}

// dropFile closes and removes a temporary file.
func dropFile(file *os.File) {
	file.Close()
	os.Remove(file.Name())
}

// restoreWithin is how long the restore of a backup of so many bytes may take.
func restoreWithin(size int64) time.Duration {
	return minRestoreTime + time.Duration(min(size/restoreRate, int64((membership.MaxRestoreTime-minRestoreTime)/time.Second)))*time.Second
}

// restore installs a checked backup in the cluster, and completes how. This node must be the leader.
func (sv *Service) restore(ctx context.Context, file *os.File, contents raftfsm.Contents, how *raftfsm.Replacement, warn, progress func(string)) error {
	info, err := file.Stat()
	if err != nil {
		return err
	}
	within := restoreWithin(info.Size())
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	k := sv.cfg.Replica.Running()
	if k == nil || !k.Leads() {
		return peer.ErrNotLeader
	}
	if contents.Level > sv.cfg.FSM.Level() {
		// The backup may hold what members of an older version cannot read.
		if _, err := sv.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.RaiseLevel{Level: contents.Level}); err != nil {
			return err
		}
	}
	if _, err := k.ProposeHere(ctx, sv.cfg.Clock(), state.Horizon{Until: sv.cfg.Clock().Add(within).UnixMilli(), Leader: sv.cfg.Self}); err != nil {
		return consensus.Unchanged(err)
	}
	merge := func() (*os.File, error) {
		merged, err := sv.mergeBackup(file, contents, how)
		if lack, ok := errors.AsType[*consensus.LackOfRoom](err); ok {
			err = lack.Refusal(info.Size(), 1)
		}
		return merged, err
	}
	if err := k.ReplaceState(ctx, consensus.Replacement{Prepare: merge, Drop: dropFile, Progress: progress, Warn: warn}); err != nil {
		return err
	}
	sv.cfg.Membership.Spread(ctx, sv.cfg.FSM.AppliedIndex())
	return nil
}

// reopen reads a received backup from its beginning.
func reopen(file *os.File) (*backupfile.Reader, error) {
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	return backupfile.Open(file, nil)
}

// mergeBackup writes what the nodes are to restore, while proposals are blocked.
func (sv *Service) mergeBackup(file *os.File, contents raftfsm.Contents, how *raftfsm.Replacement) (_ *os.File, err error) {
	from, err := reopen(file)
	if err != nil {
		return nil, err
	}
	m, err := sv.cfg.FSM.Moment()
	if err != nil {
		return nil, err
	}
	defer m.Close()
	merged, err := os.CreateTemp(filepath.Dir(file.Name()), "merged-*.tmp")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			dropFile(merged)
		}
	}()
	how.RestoredAt = sv.cfg.Clock().UnixMilli()
	how.KeepSigningKeys, err = m.KeepsSigningKeys(contents)
	if err != nil {
		return nil, err
	}
	if err := sv.writeWithinRoom(merged, func(w io.Writer) error { return m.WriteReplaced(w, from, *how) }); err != nil {
		return nil, err
	}
	return merged, nil
}

// mayRestore refuses a restore whatever its backup holds.
func (sv *Service) mayRestore(o RestoreOptions) error {
	if err := sv.trusted(); err != nil {
		return err
	}
	m, err := sv.cfg.FSM.Moment()
	if err != nil {
		return err
	}
	defer m.Close()
	id := m.Header().ClusterID
	switch {
	case id == "":
		return web.NewAdminProblem(http.StatusServiceUnavailable, "cluster_unavailable", "the cluster has not formed yet")
	case o.Replace != "" && o.Replace != id:
		return web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf("this is cluster %s, not %s", id, logging.Clip(o.Replace, 64)))
	}
	return nil
}

// countLoss returns what the cluster has and a received backup lacks, or nil if the cluster is empty.
func (sv *Service) countLoss(file *os.File, contents raftfsm.Contents) (*adminapi.RestoreLoss, error) {
	m, err := sv.cfg.FSM.Moment()
	if err != nil {
		return nil, err
	}
	defer m.Close()
	if m.Empty() {
		return nil, nil
	}
	from, err := reopen(file)
	if err != nil {
		return nil, err
	}
	loss, err := m.LossBy(from, contents.Time)
	if err != nil {
		return nil, err
	}
	return new(adminapi.RestoreLoss(loss)), nil
}

// restoreTimeout bounds a restore once its backup has arrived. The admin listener waits one minute longer for the answer.
const restoreTimeout = 9 * time.Minute

// Restore reads an unencrypted backup from body, checks it and brings it into the cluster. This node becomes the leader for
// that. received is called once all of body was read. warn is called before anything changes, if settings differ or a member lacks space.
// progress gets a few words about the current step.
func (sv *Service) Restore(ctx context.Context, by operator.Operator, options RestoreOptions, body io.Reader, received func() error,
	warn, progress func(string)) (*adminapi.Restored, error) {
	// Before the transfer, and again after it.
	if err := sv.mayRestore(options); err != nil {
		return nil, err
	}
	if !sv.restoring.TryLock() {
		return nil, web.NewAdminProblem(http.StatusConflict, "conflict", "another backup is being restored")
	}
	defer sv.restoring.Unlock()
	file, header, contents, err := sv.receiveBackup(body)
	if err != nil {
		return nil, backupProblem(err)
	}
	defer dropFile(file)
	if err := received(); err != nil {
		return nil, err
	}
	if contents.Secrets == nil {
		if header.Encrypted() {
			return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_backup", "the backup is encrypted, and its key is not sent to nodes: `sluice restore --key-file` decrypts it")
		}
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_backup", "the backup was taken before its cluster had formed")
	}
	if err := sv.cfg.API().Operator.OpensSecrets(contents.Secrets); err != nil {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_backup",
			"its secrets are sealed under a key that this node does not hold: put the secrets.key of the backup's cluster into secrets.previous_key_file on every node, reload them, and restore again")
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	progress("comparing the backup with the cluster")
	if err := sv.cfg.Replica.UpToDate(ctx); err != nil {
		return nil, consensus.Unchanged(err)
	}
	if err := sv.mayRestore(options); err != nil {
		return nil, err
	}
	restored := &adminapi.Restored{Cluster: sv.cfg.ClusterID(), From: header, Holds: backupfile.Summarize(contents)}
	restored.SettingsConflicts, restored.Notes = sv.cfg.Settings.CheckBackup(ctx, contents.Settings)
	restored.DifferingSettings = differences(header, sv.settingsUnder(contents.Settings))
	restored.Lost, err = sv.countLoss(file, contents)
	switch {
	case err != nil:
		return nil, err
	case options.DryRun:
		return restored, nil
	case options.Replace == "" && (restored.Lost != nil || restored.SettingsConflicts != nil):
		return nil, askToConfirm(restored)
	}
	// The guard of the level would ask only after the leadership has moved.
	have := sv.cfg.FSM.Level()
	if options.KeepLevel && have >= state.Floor && have < contents.Level {
		return nil, replica.AskBeforeRise(have, contents.Level)
	}
	if len(restored.DifferingSettings) > 0 {
		sv.cfg.Log.Warn("settings differ from those of the backup's node", "component", "backup", "settings", strings.Join(restored.DifferingSettings, ", "))
		warn(adminapi.DifferingSettingsWarning(restored.DifferingSettings))
	}
	if sv.cfg.Replica.LeaderID() != sv.cfg.Self {
		// The leader merges the backup, and the file is on this node.
		_, err := sv.cfg.Membership.TransferLeader(ctx, by, adminapi.TransferLeader{Node: sv.cfg.Self})
		if err != nil {
			why := "this node has not become the leader"
			if !errors.Is(err, state.ErrUnknown) { // an unknown outcome concerns only the leadership
				why += ": " + peer.RootCause(err).Error()
			}
			return nil, consensus.Unchanged(errors.New(why))
		}
	}
	// Nodes without a leader go on spending their allowances, so the time of the contents would make an old recount look valid.
	how := raftfsm.Replacement{TakenAt: max(header.WrittenAt.UnixMilli(), header.CreatedAt.UnixMilli())}
	if !header.UsageCompleteUntil.IsZero() {
		how.UsageUntil = header.UsageCompleteUntil.UnixMilli()
	}
	if options.RevokeSessions {
		how.EndSessionsAt = sv.cfg.Clock().UnixMilli()
	}
	event := membership.OperatorEvent("cluster.restored", sv.cfg.Self, sv.cfg.Clock(), "from", header.ClusterID, "index", strconv.FormatUint(header.Index, 10),
		"made_at", header.CreatedAt.Format(time.RFC3339), "sessions_ended", strconv.FormatBool(options.RevokeSessions))
	if restored.Lost != nil {
		event.Detail = append(event.Detail, state.Pair{Name: "lost", Value: restored.Lost.String()})
	}
	event.ActorID, event.IP = by.Name, by.Address
	how.Event = &event
	sv.cfg.Log.Warn("restoring a backup", "component", "backup", "of", header.ClusterID, "index", header.Index, "made", header.CreatedAt)
	err = sv.restore(ctx, file, contents, &how, warn, progress)
	if errors.Is(err, state.ErrUnknown) {
		sv.cfg.Log.Error("the outcome of the restore is unknown", "component", "backup", "error", err)
		return nil, err
	}
	if err != nil {
		sv.cfg.Log.Error("backup not restored", "component", "backup", "error", err)
		return nil, err
	}
	sv.cfg.Log.Warn("backup restored", "component", "backup", "of", header.ClusterID, "index", header.Index)
	restored.SigningKeysKept = how.KeepSigningKeys
	if restored.SettingsConflicts != nil && sv.cfg.Settings.ReplaceRestored(ctx, contents.Settings) {
		restored.SettingsConflicts = nil
	}
	return restored, nil
}

// askToConfirm returns the refusal of a restore that would lose data or stop nodes.
func askToConfirm(preview *adminapi.Restored) error {
	detail := strings.Join(preview.Warnings(), ". Also, ")
	if preview.Lost != nil {
		detail = fmt.Sprintf("cluster %s has users or keys, and %s", preview.Cluster, detail)
	}
	return web.NewAdminProblem(http.StatusConflict, "conflict", detail+". Confirm with --force --yes-replace "+preview.Cluster)
}

// backupProblem says what is wrong with an uploaded backup.
func backupProblem(err error) error {
	switch _, tooLarge := errors.AsType[*http.MaxBytesError](err); {
	case tooLarge:
		return web.NewAdminProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the backup is too large")
	case errors.Is(err, backupfile.ErrDamaged), errors.Is(err, backupfile.ErrVersion):
		return web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_backup", err.Error())
	}
	return err
}
