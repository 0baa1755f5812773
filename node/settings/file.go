package settings

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/operator"
	"sluice/raftfsm/base/textfile"
)

// This file applies settings_file. The replicated state remembers the text that was applied last. So a restart, a new leader or a
// new node never undoes what an operator has applied since. The nodes' files do not change at the same moment, so the leader waits
// until all members that answer have its text. Otherwise, the next leader could bring the previous text back.

const (
	fileInterval = 250 * time.Millisecond
	// fileRetry is the pause before a refused text is tried again. A try asks every member, and may read all owners.
	fileRetry = 10 * time.Second
)

// fileFollower is the state of FollowFile.
type fileFollower struct {
	*Editor
	path string

	refused string // the digest of the text that failed last
	refusal error
	retryAt time.Time
}

// FollowFile applies the file whenever its text has changed and this node leads. It returns when ctx ends.
func (e *Editor) FollowFile(ctx context.Context, path string) {
	follower := fileFollower{Editor: e, path: path}
	for tick.Pause(ctx, fileInterval) {
		err := follower.look(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil && fmt.Sprint(e.cfg.Settings.FileFailure()) != err.Error() {
			e.cfg.Log.Error("settings_file not applied", "component", "settings", "error", err)
		}
		e.cfg.Settings.fileFailure.Store(&err)
	}
}

// FileFailure returns why this node, as the leader, has not applied settings_file. Otherwise it returns nil.
func (lv *Live) FileFailure() error {
	if err := lv.fileFailure.Load(); err != nil {
		return *err
	}
	return nil
}

// look applies the file if that is due.
func (f *fileFollower) look(ctx context.Context) error {
	if f.cfg.Replica.LeaderID() != f.cfg.Self {
		return nil
	}
	text, err := textfile.ReadFile(f.path)
	if err != nil {
		return err
	}
	digest, newest := fmt.Sprintf("%x", sha256.Sum256(text)), f.cfg.Settings.Newest()
	switch {
	case len(bytes.TrimSpace(text)) == 0, digest == newest.FileDigest:
		return nil
	case digest == f.refused && time.Now().Before(f.retryAt):
		return f.refusal
	}
	if err := f.apply(ctx, string(text), newest.Version, digest); err != nil {
		f.refused, f.refusal, f.retryAt = digest, err, time.Now().Add(fileRetry)
		return err
	}
	return nil
}

// sameFile returns an error unless this node's settings_file has this text. A node without that setting has no objection.
func sameFile(path, text string) error {
	if path == "" {
		return nil
	}
	own, err := textfile.ReadFile(path)
	if err != nil {
		return err
	}
	if string(own) != text {
		return errors.New("its settings_file has another text; the leader waits until all nodes have the same one")
	}
	return nil
}

// apply stores the version, and logs the notes and effects that an operator would have seen in the preview.
func (f *fileFollower) apply(ctx context.Context, text string, expected uint64, digest string) error {
	const source = "settings_file"
	if err := f.cfg.Settings.RefuseEmpty(source, text); err != nil {
		return err
	}
	// The file is the whole truth, and cannot be asked.
	applied, err := f.propose(ctx, operator.Operator{Name: source}, Change{Source: source, Text: text, Prune: true}, expected, digest)
	if err != nil {
		return err
	}
	f.cfg.Log.Info("settings_file applied", "component", "settings", "settings_version", applied.Version, "notes", applied.Notes)
	for _, row := range applied.Effects {
		f.cfg.Log.Info("effect of settings_file", "component", "settings", "settings_version", applied.Version, "kind", row.Kind, "text", row.Text)
	}
	return nil
}
