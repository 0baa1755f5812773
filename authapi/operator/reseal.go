package operator

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	// resealPage is how many records are read at once, and the most that one command re-encrypts.
	resealPage = 128
	// resealSpan bounds the work of one round of maintenance, which others wait for.
	resealSpan = 300 * time.Millisecond
	// resealBytes bounds the sealed values of one command, whose size is bounded (64 KiB). One value alone always fits: it came
	// in a command, with more beside it.
	resealBytes = 32 << 10
	// resealPause is the time between two passes. It is longer than a proposal can take, so whatever a lagging node encrypted
	// under the previous key is in the log before the second pass.
	resealPause = 30 * time.Second
	// resealLooks is how many passes in a row must find nothing before the work is complete.
	resealLooks = 2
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
	check   []byte // ClusterSecrets.SealedCheck: which key this is about
	look    look
	quiet   int       // looks in a row that found nothing
	next    time.Time // when the next look begins
	through bool      // enough looks found nothing

	resealed int
	last     atomic.Pointer[Resealing]
}

// look is one pass over all encrypted records.
type look struct {
	begun               bool
	after               []byte // scope up to which answers were looked at; nil before the first
	afterUser           string // id up to which users were looked at
	usersDone           bool
	records, unopenable int
	found               int // under another key
}

// Resealing returns this node's progress, which advances only on the leader. ok is false until the node has begun a pass under
// the current key.
func (s *Service) Resealing() (r Resealing, ok bool) {
	p := s.resealing.last.Load()
	if p == nil {
		return Resealing{}, false
	}
	secrets, err := s.state.ClusterSecrets()
	if err != nil || secrets == nil || !bytes.Equal(p.check, secrets.SealedCheck) {
		return Resealing{}, false
	}
	return *p, true
}

// UseSecretsKey makes this node encrypt under the key of the cluster's secrets. Call it whenever they may have changed. It
// returns state.ErrSecretsKey if this node does not hold that key.
func (s *Service) UseSecretsKey() error {
	secrets, err := s.state.ClusterSecrets()
	if err != nil {
		return fmt.Errorf("read cluster secrets: %w", err)
	}
	if secrets == nil {
		return nil
	}
	if err := s.sealer.Use(checkPurpose, secrets.SealedCheck); err != nil {
		return state.ErrSecretsKey
	}
	return nil
}

// RotateSecretsKey switches the cluster to a new key for secrets at rest. seal encrypts under that key, and name identifies it
// in the audit log. The caller must check that every node holds the key. Maintain re-encrypts the existing secrets.
func (s *Service) RotateSecretsKey(ctx context.Context, by Operator, name string, seal func(purpose string, plaintext []byte) ([]byte, error)) error {
	ctx, cancel := s.operatorContext(ctx)
	defer cancel()
	secrets, err := s.state.ClusterSecrets()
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
	now := s.clock()
	_, err = s.cluster.Propose(ctx, state.RotateSecretsKey{
		OldCheck: secrets.SealedCheck, NewCheck: check,
		Audit: []state.AuditEvent{by.event(now, "secrets_key.rotated", "", cluster.KindSecretsKey, name)},
	})
	if cluster.RefusedWith(err, state.CodeConflict) {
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
	secrets, err := s.state.ClusterSecrets()
	if err != nil || secrets == nil {
		return err
	}
	if !bytes.Equal(r.check, secrets.SealedCheck) {
		r.check, r.look, r.quiet, r.through, r.next, r.resealed = secrets.SealedCheck, look{}, 0, false, now, 0
		r.last.Store(nil)
	}
	if now.Before(r.next) {
		return nil
	}
	// If this node has not switched to the cluster's key, or does not hold it, the sealer still uses another key.
	if fresh, err := s.sealer.Reseal(checkPurpose, secrets.SealedCheck); err != nil || fresh != nil {
		return s.UseSecretsKey()
	}
	if !r.look.begun {
		r.look = look{begun: true}
		if err := s.resealKeys(ctx, secrets); err != nil {
			r.look = look{}
			return err
		}
	}
	// With a single key there is nothing to re-encrypt. Answers may be many, so check only once that the key opens them.
	last := r.last.Load()
	more := s.sealer.Keys() > 1 || !r.through || last != nil && last.Unopenable > 0
	for end := time.Now().Add(resealSpan); more && time.Now().Before(end) && ctx.Err() == nil; {
		if more, err = s.resealNext(ctx); err != nil {
			return err // the next round goes on here
		}
	}
	if !more {
		if r.look.found > 0 {
			r.quiet = 0
		} else {
			r.quiet++
		}
		r.through = r.quiet >= resealLooks || s.sealer.Keys() == 1
		r.next = now.Add(resealPause)
		if r.through {
			r.next = now.Add(resealAgain)
		}
	}
	r.publish(now, more)
	if !more {
		r.look = look{}
	}
	return nil
}

// publish makes the progress available to Resealing.
func (r *resealing) publish(now time.Time, more bool) {
	p := Resealing{Records: r.look.records, Checked: r.look.records, Resealed: r.resealed, Unopenable: r.look.unopenable, CheckedAt: now, check: r.check}
	if last := r.last.Load(); more && last != nil {
		p.Records, p.Unopenable = max(p.Records, last.Records), max(p.Unopenable, last.Unopenable)
	}
	p.Done = r.through && p.Unopenable == 0
	r.last.Store(&p)
}

// resealKeys looks at the refresh key, the signing keys and the keys of gossip, of which there are few.
func (s *Service) resealKeys(ctx context.Context, secrets *state.ClusterSecrets) error {
	keys, err := s.state.SigningKeys()
	if err != nil {
		return fmt.Errorf("read signing keys: %w", err)
	}
	b := resealBatch{s: s}
	b.add(state.SealedRefreshKey, nil, credential.RefreshKeyPurpose, secrets.SealedRefreshKey)
	for _, key := range keys {
		b.add(state.SealedSigningKey, []byte(key.ID), credential.SigningKeyPurpose(key.ID), key.SealedSecret)
	}
	keyring, err := s.state.GossipKeyring()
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

// resealNext looks at one page of users or, after the last user, of answers. more says that there is another page.
func (s *Service) resealNext(ctx context.Context) (more bool, err error) {
	l := &s.resealing.look
	if l.usersDone {
		return s.resealAnswers(ctx)
	}
	users, err := s.state.Users(l.afterUser, resealPage)
	if err != nil {
		return false, fmt.Errorf("read users: %w", err)
	}
	b, last := resealBatch{s: s}, l.afterUser
	for _, user := range users { // seeds are short, so a page fits into one command
		if user.FactorAt != 0 {
			b.add(state.SealedSeed, []byte(user.ID), state.SeedPurpose(user.ID), user.SealedSeed())
		}
		last = user.ID
	}
	if err := b.send(ctx); err != nil {
		return true, err
	}
	l.afterUser, l.usersDone = last, len(users) < resealPage
	return true, nil
}

// resealAnswers looks at one page of answers; more says that there is another one.
func (s *Service) resealAnswers(ctx context.Context) (more bool, err error) {
	l := &s.resealing.look
	page, err := s.state.Answers(l.after, resealPage)
	if err != nil {
		return false, fmt.Errorf("read answers: %w", err)
	}
	b := resealBatch{s: s}
	for i := range page {
		if err := b.makeRoom(ctx, len(page[i].SealedBody)); err != nil {
			return true, err
		}
		b.add(state.SealedAnswer, page[i].Scope, credential.AnswerPurpose(page[i].Scope), page[i].SealedBody)
		b.after = page[i].Scope
	}
	return len(page) == resealPage, b.send(ctx)
}

// resealBatch collects what one command re-encrypts.
type resealBatch struct {
	s                   *Service
	cmd                 state.Reseal
	size                int
	records, unopenable int
	after               []byte
}

func (b *resealBatch) add(kind uint8, id []byte, purpose string, sealed []byte) {
	b.records++
	fresh, err := b.s.sealer.Reseal(purpose, sealed)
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

// send proposes what there is, and counts. On an error nothing of it is counted, and the same records are looked at again.
func (b *resealBatch) send(ctx context.Context) error {
	r := &b.s.resealing
	if len(b.cmd.Records) > 0 {
		res, err := b.s.cluster.Propose(ctx, b.cmd)
		if err != nil {
			return fmt.Errorf("re-encrypt: %w", err)
		}
		r.look.found += len(b.cmd.Records) // what was not replaced has changed or gone meanwhile: the next look will tell
		r.resealed += res.Count
	}
	r.look.records += b.records
	r.look.unopenable += b.unopenable
	if b.after != nil {
		r.look.after = b.after
	}
	*b = resealBatch{s: b.s, after: b.after}
	return nil
}

// opensAllKeys returns an error unless this node can decrypt the refresh key and the signing keys, which it needs to serve
// requests, and the gossip keys, which it needs to restart.
func (s *Service) opensAllKeys(secrets *state.ClusterSecrets) error {
	problems := []error{}
	if _, err := s.sealer.Open(credential.RefreshKeyPurpose, secrets.SealedRefreshKey); err != nil {
		problems = append(problems, errors.New("the refresh key is sealed under another one"))
	}
	keys, err := s.state.SigningKeys()
	if err != nil {
		return fmt.Errorf("read signing keys: %w", err)
	}
	for _, key := range keys {
		if _, err := s.sealer.Open(credential.SigningKeyPurpose(key.ID), key.SealedSecret); err != nil {
			problems = append(problems, fmt.Errorf("signing key %s is sealed under another one", key.ID))
		}
	}
	keyring, err := s.state.GossipKeyring()
	if err != nil {
		return fmt.Errorf("read keyring of gossip: %w", err)
	}
	if keyring != nil {
		for _, key := range keyring.Keys {
			if _, err := s.sealer.Open(state.GossipKeyPurpose(key.ID), key.Sealed); err != nil {
				problems = append(problems, fmt.Errorf("the key of gossip %s is sealed under another one", key.ID))
			}
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %w", state.ErrSecretsKey, errors.Join(problems...))
}
