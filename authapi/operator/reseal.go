package operator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	// resealPage is how many records are read at once, and the most that one command re-encrypts.
	resealPage = 128
	// resealSpan bounds the work of one round of maintenance, which others wait for. A pass over all records takes many rounds.
	resealSpan = 300 * time.Millisecond
	// resealBytes bounds the encrypted values of one command, which may have 64 KiB. One value alone always fits, because it
	// has arrived in a command too.
	resealBytes = 32 << 10
	// resealPause is the time between two passes. It is longer than a proposal can take, so whatever a lagging node encrypted
	// under the previous key is in the log before the second pass.
	resealPause = 30 * time.Second
	// resealQuietPasses is how many passes in a row must find nothing before the work is complete.
	resealQuietPasses = 2
	// resealAgain is the time between passes after that. They find what a restored backup brings.
	resealAgain = time.Hour
)

// Resealing is the leader's progress in re-encrypting everything under the current key.
type Resealing struct {
	Records    int  // encrypted records found by the last pass, or so far by the first
	Checked    int  // records read by the current pass; all of them between passes
	Resealed   int  // records that this node has re-encrypted
	Unopenable int  // records that none of this node's keys decrypts
	Done       bool // everything is under the key in use; no other key is needed
	CheckedAt  time.Time

	check []byte // ClusterSecrets.SealedCheck that it is about
}

// resealing is the leader's state between rounds. Only Maintain changes it.
type resealing struct {
	check    []byte    // ClusterSecrets.SealedCheck: which key this is about
	pass     pass      // the running one
	quiet    int       // passes in a row that found nothing under another key
	next     time.Time // when the next pass begins
	complete bool      // enough passes found nothing

	resealed int
	last     atomic.Pointer[Resealing]
}

// pass is the position and the counts of one walk over all encrypted records: first the cluster's keys, then the users' seeds for
// their second factor, and last the stored answers to requests with an Idempotency-Key.
type pass struct {
	begun               bool
	afterUser           string // the id of the last user that was checked
	usersDone           bool
	afterAnswer         []byte // the scope of the last answer that was checked; nil before the first
	records, unopenable int
	found               int // records under another key
}

// Resealing returns this node's progress, which advances only on the leader. ok is false until the node has begun a pass under
// the current key.
func (s *Service) Resealing() (r Resealing, ok bool) {
	p := s.resealing.last.Load()
	if p == nil {
		return Resealing{}, false
	}
	secrets, err := s.cfg.State.ClusterSecrets()
	if err != nil || secrets == nil || !bytes.Equal(p.check, secrets.SealedCheck) {
		return Resealing{}, false
	}
	return *p, true
}

// UseSecretsKey makes this node encrypt under the key of the cluster's secrets. Call it whenever they may have changed. It
// returns state.ErrSecretsKey if this node does not hold that key.
func (s *Service) UseSecretsKey() error {
	secrets, err := s.cfg.State.ClusterSecrets()
	if err != nil {
		return fmt.Errorf("read cluster secrets: %w", err)
	}
	if secrets == nil {
		return nil
	}
	if err := s.cfg.Sealer.Use(checkPurpose, secrets.SealedCheck); err != nil {
		return state.ErrSecretsKey
	}
	return nil
}

// RotateSecretsKey switches the cluster to a new key for secrets at rest. seal encrypts under that key, and name identifies it
// in the audit log. The caller must check that every node holds the key. Maintain re-encrypts the existing secrets.
func (s *Service) RotateSecretsKey(ctx context.Context, by Operator, name string, seal func(purpose string, plaintext []byte) ([]byte, error)) error {
	secrets, err := s.cfg.State.ClusterSecrets()
	if err != nil {
		return err
	}
	if secrets == nil {
		return operatorError(state.ErrUnavailable)
	}
	check, err := seal(checkPurpose, []byte(checkText))
	if err != nil {
		return err
	}
	now := s.cfg.Clock()
	_, err = s.commit(ctx, state.RotateSecretsKey{
		OldCheck: secrets.SealedCheck, NewCheck: check,
		Audit: []state.AuditEvent{by.event(now, "secrets_key.rotated", "", replica.KindSecretsKey, name)},
	})
	if replica.RefusedWith(err, state.CodeConflict) {
		return web.NewProblem(http.StatusConflict, "conflict", "another call changed the key at the same time; check its status again")
	}
	if err != nil {
		return operatorError(err)
	}
	return s.UseSecretsKey()
}

// reseal does one round of re-encryption, continuing from the previous round.
func (s *Service) reseal(ctx context.Context, now time.Time) error {
	r := &s.resealing
	secrets, err := s.cfg.State.ClusterSecrets()
	if err != nil || secrets == nil {
		return err
	}
	if !bytes.Equal(r.check, secrets.SealedCheck) {
		r.restart(secrets.SealedCheck, now)
	}
	if now.Before(r.next) {
		return nil
	}
	// If this node has not switched to the cluster's key, or does not hold it, the sealer still uses another key.
	if fresh, err := s.cfg.Sealer.Reseal(checkPurpose, secrets.SealedCheck); err != nil || fresh != nil {
		return s.UseSecretsKey()
	}
	if !r.pass.begun {
		r.pass = pass{begun: true}
		if err := errors.Join(s.resealKeys(ctx, secrets), s.resealCertificates(ctx)); err != nil {
			r.pass = pass{}
			return err
		}
	}
	// With a single key there is nothing to re-encrypt. Answers may be many, so check only once that the key opens them.
	last := r.last.Load()
	hadUnopenable := last != nil && last.Unopenable > 0
	more := s.cfg.Sealer.Keys() > 1 || !r.complete || hadUnopenable
	end := time.Now().Add(resealSpan)
	for more && time.Now().Before(end) && ctx.Err() == nil {
		more, err = s.resealNext(ctx)
		if err != nil {
			return err // the next round repeats this page
		}
	}
	if more {
		r.publish(now, true)
		return nil
	}
	r.endPass(now, s.cfg.Sealer.Keys())
	return nil
}

// restart forgets all progress, because the cluster has another key.
func (r *resealing) restart(check []byte, now time.Time) {
	r.check = check
	r.pass = pass{}
	r.quiet = 0
	r.next = now
	r.complete = false
	r.resealed = 0
	r.last.Store(nil)
}

// endPass publishes the result of a whole pass, and plans the next one. keys is the number of keys that this node holds.
func (r *resealing) endPass(now time.Time, keys int) {
	if r.pass.found > 0 {
		r.quiet = 0
	} else {
		r.quiet++
	}
	r.complete = r.quiet >= resealQuietPasses || keys == 1
	if r.complete {
		r.next = now.Add(resealAgain)
	} else {
		r.next = now.Add(resealPause)
	}
	r.publish(now, false)
	r.pass = pass{}
}

// publish makes the progress available to Resealing. running is true in the middle of a pass.
func (r *resealing) publish(now time.Time, running bool) {
	p := Resealing{Records: r.pass.records, Checked: r.pass.records, Resealed: r.resealed, Unopenable: r.pass.unopenable, CheckedAt: now, check: r.check}
	if last := r.last.Load(); running && last != nil {
		// This pass may not have reached the records that the previous one could not open. Without them it would report Done.
		p.Unopenable = max(p.Unopenable, last.Unopenable)
		p.Records = max(p.Records, last.Records)
	}
	p.Done = r.complete && p.Unopenable == 0
	r.last.Store(&p)
}

// resealKeys re-encrypts the refresh key, the signing keys and the gossip keys. They are few, so one command has room for all.
func (s *Service) resealKeys(ctx context.Context, secrets *state.ClusterSecrets) error {
	keys, err := s.cfg.State.SigningKeys()
	if err != nil {
		return fmt.Errorf("read signing keys: %w", err)
	}
	b := resealBatch{s: s}
	b.add(state.SealedRefreshKey, nil, credential.RefreshKeyPurpose, secrets.SealedRefreshKey)
	for _, key := range keys {
		b.add(state.SealedSigningKey, []byte(key.ID), credential.SigningKeyPurpose(key.ID), key.SealedSecret)
	}
	keyring, err := s.cfg.State.GossipKeyring()
	if err != nil {
		return fmt.Errorf("read keyring of gossip: %w", err)
	}
	if keyring != nil {
		for _, key := range keyring.Keys {
			b.add(state.SealedGossipKey, []byte(key.ID), state.GossipKeyPurpose(key.ID), key.Sealed)
		}
	}
	return b.send(ctx)
}

// resealCertificates re-encrypts the keys of the listener's certificates, and of the accounts at their authorities.
func (s *Service) resealCertificates(ctx context.Context) error {
	list, err := s.cfg.State.Certificates()
	if err != nil {
		return fmt.Errorf("read certificates: %w", err)
	}
	b := resealBatch{s: s}
	for page := range slices.Chunk(list, 32) { // each has less than 1 KiB, with its id
		for _, c := range page {
			if len(c.SealedKey) > 0 {
				b.add(state.SealedCertificateKey, []byte(c.ID()), c.KeyPurpose(), c.SealedKey)
			}
		}
		if err := b.send(ctx); err != nil {
			return err
		}
	}
	return nil
}

// resealNext re-encrypts one page of users or, after the last user, of answers. It reports whether more pages may follow.
func (s *Service) resealNext(ctx context.Context) (more bool, err error) {
	p := &s.resealing.pass
	if p.usersDone {
		return s.resealAnswers(ctx)
	}
	users, err := s.cfg.State.Users(p.afterUser, resealPage)
	if err != nil {
		return false, fmt.Errorf("read users: %w", err)
	}
	b := resealBatch{s: s}
	last := p.afterUser
	for _, user := range users { // seeds are short, so a page fits into one command
		if user.FactorAt != 0 {
			b.add(state.SealedSeed, []byte(user.ID), state.SeedPurpose(user.ID), user.SealedSeed())
		}
		last = user.ID
	}
	if err := b.send(ctx); err != nil {
		return true, err
	}
	p.afterUser = last
	p.usersDone = len(users) < resealPage
	return true, nil
}

// resealAnswers re-encrypts one page of answers. It reports whether more pages may follow.
func (s *Service) resealAnswers(ctx context.Context) (more bool, err error) {
	page, err := s.cfg.State.Answers(s.resealing.pass.afterAnswer, resealPage)
	if err != nil {
		return false, fmt.Errorf("read stored responses: %w", err)
	}
	b := resealBatch{s: s}
	for i := range page {
		if err := b.makeRoom(ctx, len(page[i].SealedBody)); err != nil {
			return true, err
		}
		b.add(state.SealedAnswer, page[i].Scope, credential.AnswerPurpose(page[i].Scope), page[i].SealedBody)
		b.lastAnswer = page[i].Scope
	}
	return len(page) == resealPage, b.send(ctx)
}

// resealBatch collects what one command re-encrypts.
type resealBatch struct {
	s                   *Service
	cmd                 state.Reseal
	size                int // of the encrypted values in cmd
	records, unopenable int
	lastAnswer          []byte // its scope; nil if the batch has had no answer
}

// add counts a record, and puts it into the command if it is under another key. The command has the hash of the old value, so that
// it does not overwrite a record that has changed meanwhile.
func (b *resealBatch) add(kind uint8, id []byte, purpose string, sealed []byte) {
	b.records++
	fresh, err := b.s.cfg.Sealer.Reseal(purpose, sealed)
	switch {
	case err != nil:
		b.unopenable++
	case fresh != nil:
		sum := sha256.Sum256(sealed)
		b.cmd.Records = append(b.cmd.Records, state.ResealedRecord{Kind: kind, ID: id, OldHash: sum[:], Sealed: fresh})
		b.size += len(fresh)
	}
}

// makeRoom sends the batch if size more bytes would not fit into its command.
func (b *resealBatch) makeRoom(ctx context.Context, size int) error {
	if b.size+size <= resealBytes {
		return nil
	}
	return b.send(ctx)
}

// send proposes the command, adds the batch's counts to the pass, and empties the batch. After an error the pass is unchanged, so
// the next round reads the same records again.
func (b *resealBatch) send(ctx context.Context) error {
	r := &b.s.resealing
	if len(b.cmd.Records) > 0 {
		res, err := b.s.cfg.Cluster.Propose(ctx, b.cmd)
		if err != nil {
			return fmt.Errorf("re-encrypt: %w", err)
		}
		r.pass.found += len(b.cmd.Records) // also those that have changed or gone meanwhile: the next pass checks them
		r.resealed += res.Count
	}
	r.pass.records += b.records
	r.pass.unopenable += b.unopenable
	if b.lastAnswer != nil {
		r.pass.afterAnswer = b.lastAnswer
	}
	*b = resealBatch{s: b.s, lastAnswer: b.lastAnswer}
	return nil
}

// opensAllKeys returns an error unless this node can decrypt the refresh key and the signing keys, which it needs to serve
// requests, and the gossip keys, which it needs to restart.
func (s *Service) opensAllKeys(secrets *state.ClusterSecrets) error {
	problems := []error{}
	if _, err := s.cfg.Sealer.Open(credential.RefreshKeyPurpose, secrets.SealedRefreshKey); err != nil {
		problems = append(problems, errors.New("the refresh key is sealed under another one"))
	}
	keys, err := s.cfg.State.SigningKeys()
	if err != nil {
		return fmt.Errorf("read signing keys: %w", err)
	}
	for _, key := range keys {
		if _, err := s.cfg.Sealer.Open(credential.SigningKeyPurpose(key.ID), key.SealedSecret); err != nil {
			problems = append(problems, fmt.Errorf("signing key %s is sealed under another one", key.ID))
		}
	}
	keyring, err := s.cfg.State.GossipKeyring()
	if err != nil {
		return fmt.Errorf("read keyring of gossip: %w", err)
	}
	if keyring != nil {
		for _, key := range keyring.Keys {
			if _, err := s.cfg.Sealer.Open(state.GossipKeyPurpose(key.ID), key.Sealed); err != nil {
				problems = append(problems, fmt.Errorf("the key of gossip %s is sealed under another one", key.ID))
			}
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", state.ErrSecretsKey, errors.Join(problems...))
}
