package operator

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	// KeyLead is how long a new signing key is published before it signs: longer than any node may be behind and than
	// clients keep the JWKS.
	KeyLead = 90 * time.Second
	// keyMargin is how much longer than its last token an old key verifies: clocks of nodes differ.
	keyMargin = time.Minute
	// maxVerifyingKeys bounds the keys that verify at once; a rotation that would exceed it waits.
	maxVerifyingKeys = 4

	pruneEvery = time.Minute
	pruneMax   = 1000

	// idempotencyLife is how long an answer is kept for repetitions (the contract: 24 h).
	idempotencyLife = 24 * time.Hour
	// endedKeep is how long a revoked key keeps its name and last address, so that a leak can be investigated
	// and a mistake undone.
	endedKeep = state.UndoMillis * time.Millisecond
	// requestLife is how long a change's request id is known: much longer than any proposal is retried.
	requestLife = time.Hour
	// sessionKeep is how long an ended session stays on record: longer than its last access token may live.
	sessionKeep = 2 * credential.MaxTokenTTL

	bucketKeyLen = 16
	// checkText is the plaintext of ClusterSecrets.SealedCheck. A node that can decrypt it holds the cluster's key for secrets
	// at rest.
	checkPurpose = "secrets-check"
	checkText    = "sluice secrets check v1"
)

// upkeep is what the leader's maintenance remembers between rounds.
type upkeep struct {
	mu         sync.Mutex // one round at a time
	prune      time.Time  // when the next one is due
	pruneEnded time.Time  // likewise
}

// Maintain does one round of the leader's upkeep. It creates the cluster's secrets and first signing key, rotates the signing
// key when due, prunes expired records, and re-encrypts what is under a previous key. Work that depends on age waits for
// Config.ClockConfirmed.
//
// The leader calls it about once a second. If nothing is due, it reads a few records and proposes nothing. It is safe if two
// leaders run it at once. After an error, the next round retries.
func (s *Service) Maintain(ctx context.Context) error {
	u := &s.upkeep
	u.mu.Lock()
	defer u.mu.Unlock()
	secrets, err := s.cfg.State.ClusterSecrets()
	if err != nil {
		return fmt.Errorf("read cluster secrets: %w", err)
	}
	if secrets == nil {
		if err := s.initCluster(ctx); err != nil {
			return fmt.Errorf("make cluster secrets: %w", err)
		}
	}
	if _, err := s.rotateSigningKey(ctx, nil); err != nil {
		return fmt.Errorf("rotate signing key: %w", err)
	}
	if now := s.cfg.Clock(); !now.Before(u.prune) && s.cfg.ClockConfirmed() {
		more, err := s.pruneState(ctx, now)
		if err != nil {
			return fmt.Errorf("prune: %w", err)
		}
		if !more {
			u.prune = now.Add(pruneEvery)
		}
	}
	if err := s.pruneEnded(ctx, s.cfg.Clock()); err != nil {
		return fmt.Errorf("erase ended keys: %w", err)
	}
	if err := s.cfg.RecordIssuers(ctx); err != nil {
		return fmt.Errorf("note the issuers of identities: %w", err)
	}
	if err := s.reseal(ctx, s.cfg.Clock()); err != nil {
		return fmt.Errorf("re-encrypt secrets: %w", err)
	}
	return nil
}

// CheckSecrets makes this node encrypt under the cluster's key. It returns an error unless the node can decrypt the refresh
// key, every signing key and every gossip key. It returns nil if the cluster has no secrets yet.
func (s *Service) CheckSecrets() error {
	secrets, err := s.cfg.State.ClusterSecrets()
	if err != nil {
		return fmt.Errorf("read cluster secrets: %w", err)
	}
	if secrets == nil {
		return nil
	}
	if err := s.UseSecretsKey(); err != nil {
		return err
	}
	return s.opensAllKeys(secrets)
}

// OpensSecrets returns state.ErrSecretsKey unless one of this node's keys decrypts secrets, which may come from a backup.
func (s *Service) OpensSecrets(secrets *state.ClusterSecrets) error {
	if text, err := s.cfg.Sealer.Open(checkPurpose, secrets.SealedCheck); err != nil || string(text) != checkText {
		return state.ErrSecretsKey
	}
	return nil
}

func (s *Service) initCluster(ctx context.Context) error {
	now := s.cfg.Clock()
	root := make([]byte, credential.RefreshKeyLen)
	rand.Read(root)
	// If the cluster already has an id, the Cluster implementation puts it in place of this one.
	secrets := state.ClusterSecrets{ClusterID: web.NewID("clu", now), BucketKey: make([]byte, bucketKeyLen)}
	rand.Read(secrets.BucketKey)
	var err error
	if secrets.SealedRefreshKey, err = s.cfg.Sealer.Seal(credential.RefreshKeyPurpose, root); err != nil {
		return fmt.Errorf("seal refresh key: %w", err)
	}
	if secrets.SealedCheck, err = s.cfg.Sealer.Seal(checkPurpose, []byte(checkText)); err != nil {
		return fmt.Errorf("seal check: %w", err)
	}
	key, err := credential.GenerateSigningKey(s.cfg.Sealer, s.cfg.Auth.SigningAlgorithm, now, now)
	if err != nil {
		return err
	}
	_, err = s.cfg.Cluster.Propose(ctx, state.InitCluster{Secrets: secrets, SigningKey: key})
	if replica.RefusedWith(err, state.CodeConflict) {
		return nil // another leader was first
	}
	return err
}

// nextAlgorithm returns the algorithm of the next signing key. changed reports whether to rotate now because of it.
//
// HS256 was the default of older versions, so a change from it to ES256 waits for the next rotation.
func (s *Service) nextAlgorithm(newest string) (algorithm string, changed bool) {
	algorithm = s.cfg.Auth.SigningAlgorithm
	if newest != credential.AlgHS256 || algorithm != credential.AlgES256 {
		return algorithm, newest != algorithm
	}
	return algorithm, false
}

// rotateSigningKey adds a key if the newest is too old, its algorithm is not the configured one, or an operator asks. It
// returns the new key, or nil if no rotation was due. An obstacle is an error only if an operator asks.
func (s *Service) rotateSigningKey(ctx context.Context, asked *Operator) (*state.SigningKey, error) {
	now := s.cfg.Clock()
	keys, verifying, err := s.cfg.Credentials.Tokens().SigningKeys(now)
	if err != nil {
		return nil, err
	}
	if len(keys) == 0 {
		if asked != nil {
			return nil, state.ErrUnavailable // the cluster has not formed yet
		}
		return nil, nil
	}
	newest := keys[len(keys)-1]
	old := s.cfg.Auth.SigningRotation > 0 && now.UnixMilli()-newest.SignsFrom >= s.cfg.Auth.SigningRotation.Milliseconds()
	// A key that signs later than any key made now was made by a clock that was ahead. A cluster's first key is exempt, because
	// it signs regardless of its time.
	ahead := len(keys) > 1 && newest.SignsFrom > now.Add(KeyLead+keyMargin).UnixMilli()
	algorithm, changed := s.nextAlgorithm(newest.Algorithm)
	if asked == nil && (!(old || ahead) || !s.cfg.ClockConfirmed()) && !changed {
		return nil, nil
	}
	unused := len(keys) > 1 && newest.SignsFrom > now.UnixMilli()
	if unused {
		verifying-- // the new key takes its place
	}
	switch {
	case asked == nil && (unused && !ahead || verifying >= maxVerifyingKeys):
		return nil, nil
	case verifying >= maxVerifyingKeys:
		return nil, errSigningKeys
	}
	signsFrom := now.Add(KeyLead)
	key, err := credential.GenerateSigningKey(s.cfg.Sealer, algorithm, now, signsFrom)
	if err != nil {
		return nil, err
	}
	event := Operator{}.event(now, "signing_key.rotated", "", replica.KindSigningKey, key.ID, "algorithm", key.Algorithm)
	event.ActorType = replica.KindSystem
	if asked != nil {
		event = asked.event(now, "signing_key.rotated", "", replica.KindSigningKey, key.ID, "algorithm", key.Algorithm)
	}
	_, err = s.cfg.Cluster.Propose(ctx, state.PutSigningKey{
		Key: key, PreviousID: newest.ID, PreviousVerifiesTo: signsFrom.Add(s.cfg.Auth.TokenTTL + keyMargin).UnixMilli(),
		Audit: []state.AuditEvent{event},
	})
	if replica.RefusedWith(err, state.CodeConflict) && asked == nil {
		return nil, nil // another leader was first
	}
	if err != nil {
		return nil, err
	}
	return &key, nil
}

// pruneState removes expired records. more reports whether others may remain.
func (s *Service) pruneState(ctx context.Context, now time.Time) (more bool, err error) {
	cmd := state.Prune{
		IdempotencyBefore: now.Add(-idempotencyLife).UnixMilli(),
		SessionsBefore:    now.Add(-sessionKeep).UnixMilli(),
		RequestsBefore:    now.Add(-requestLife).UnixMilli(),
		Max:               pruneMax,
	}
	if keep := s.cfg.Auth.AuditRetention; keep > 0 {
		cmd.AuditBefore = now.Add(-keep).UnixMilli()
	}
	res, err := s.cfg.Cluster.Propose(ctx, cmd)
	return res.Count >= pruneMax, err
}

// pruneEnded proposes a state.PruneEnded if one is due. The caller holds upkeep.mu.
func (s *Service) pruneEnded(ctx context.Context, now time.Time) error {
	erasing, err := s.erasing() // that does not depend on age, so it does not wait for the clock
	if err != nil {
		return err
	}
	first := s.upkeep.pruneEnded.IsZero() // nor does the first command, because it brings the bound into force
	confirmed := s.cfg.ClockConfirmed()
	due := confirmed && !now.Before(s.upkeep.pruneEnded)
	if !erasing && !first && !due {
		return nil
	}
	cmd := state.PruneEnded{MaxTenantBytes: cmp.Or(s.cfg.Auth.MaxAccountBytes, state.DefaultMaxTenantBytes)}
	if confirmed {
		cmd.Before = now.Add(-endedKeep).UnixMilli()
	}
	res, err := s.cfg.Cluster.Propose(ctx, cmd)
	if err != nil {
		return err
	}
	s.upkeep.pruneEnded = now.Add(pruneEvery)
	if cmd.Before == 0 || res.Outcome == state.OutcomeMore {
		s.upkeep.pruneEnded = time.UnixMilli(0) // due at once, even if the clock is set back
	}
	return nil
}

// errSigningKeys: a rotation was asked for while too many keys still verify.
// It may be tried again when their last tokens have ended.
var errSigningKeys = errors.New("too many signing keys still verify")
