package acme

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/raftfsm/state"
)

// This file reads and changes the replicated records.

// storeTimeout bounds a change. It outlasts an election, so that a certificate is stored even if its node has stopped leading.
const storeTimeout = 30 * time.Second

// snapshot is what a node knows at one moment. It never changes.
type snapshot struct {
	records []stored // those that expire last come first
}

// stored is a record with its decrypted certificate.
type stored struct {
	state.Certificate
	pair *tls.Certificate // nil if the record has no certificate, or if this node cannot decrypt its key
	// scheduled is RetryAt, or its previous value if an operator's renewal has cleared it. It is only in memory.
	scheduled int64
}

// record returns the record of a name at this node's authority. It is empty if none is stored.
func (s *Service) record(name string) stored {
	for _, r := range s.current.Load().records {
		if r.Name == name && r.Directory == s.cfg.Directory {
			return r
		}
	}
	return stored{Certificate: state.Certificate{Directory: s.cfg.Directory, Name: name}}
}

// follow loads the records whenever they may have changed.
func (s *Service) follow(ctx context.Context) {
	wake := make(chan struct{}, 1)
	defer s.cfg.Cluster.Subscribe(func() {
		select {
		case wake <- struct{}{}:
		default:
		}
	})()
	for {
		s.load()
		if !tick.Receive(ctx, wake) {
			return
		}
	}
}

// load replaces the snapshot.
func (s *Service) load() {
	s.loading.Lock()
	defer s.loading.Unlock()
	confirmed := s.cfg.Cluster.Confirmed() // asked first, because it says nothing about records that were read earlier
	records, err := s.cfg.Cluster.Certificates()
	if err != nil {
		return // the store reports its own failure, and the loaded certificates stay in use
	}
	if !confirmed {
		records = slices.Concat(records, s.onDisk)
	}
	slices.SortStableFunc(records, func(a, b state.Certificate) int { return cmp.Compare(b.NotAfter, a.NotAfter) })
	next := new(snapshot)
	for _, c := range records {
		r := stored{Certificate: c, pair: s.open(&c), scheduled: c.RetryAt}
		if c.RetryAt == 0 && c.Attempts > 0 {
			r.scheduled = s.record(c.Name).scheduled
		}
		next.records = append(next.records, r)
	}
	s.current.Store(next)
	if confirmed {
		s.keepCopy(records)
	}
}

// open returns a record's certificate with its key, or nil. The status then says that the name has none, and the leader orders one.
func (s *Service) open(c *state.Certificate) *tls.Certificate {
	if len(c.Chain) == 0 {
		return nil
	}
	for _, known := range s.current.Load().records {
		if known.pair != nil && bytes.Equal(known.SealedKey, c.SealedKey) {
			return known.pair
		}
	}
	key, err := s.cfg.Sealer.Open(c.KeyPurpose(), c.SealedKey)
	if err != nil {
		return nil
	}
	pair, err := tls.X509KeyPair(c.Chain, key)
	if err != nil {
		return nil
	}
	return &pair
}

// keepCopy writes the certificates to the disk if they have changed. Each has a new key, so the keys show that.
func (s *Service) keepCopy(records []state.Certificate) {
	records = slices.DeleteFunc(records, func(c state.Certificate) bool { return len(c.Chain) == 0 })
	if slices.EqualFunc(records, s.onDisk, func(a, b state.Certificate) bool { return bytes.Equal(a.SealedKey, b.SealedKey) }) {
		return
	}
	err := s.cfg.Disk.SetCertificates(records)
	switch {
	case err == nil:
		s.onDisk = records
	case !s.copyFailed:
		s.cfg.Log.Warn("certificates not copied: after a power cut, this node lacks them until it has a leader", "error", err)
	}
	s.copyFailed = err != nil
}

// errChanged means that a record has changed since it was read.
var errChanged = errors.New("the record has changed")

// put applies a command, and loads its result. Errors: errChanged, and those of a proposal.
func (s *Service) put(ctx context.Context, cmd state.PutCertificate) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	result, err := s.cfg.Cluster.Propose(ctx, cmd)
	s.load()
	switch {
	case err != nil:
		return fmt.Errorf("write to the cluster: %w", err)
	case result.Refused == state.CodeConflict:
		return errChanged
	case result.Refused != "":
		return fmt.Errorf("write to the cluster: refused as %s", result.Refused)
	}
	return nil
}

// update changes the newest record of a name. It calls change again if another change came first.
func (s *Service) update(ctx context.Context, name string, change func(*state.Certificate)) (err error) {
	for range 5 {
		c := s.record(name).Certificate
		change(&c)
		if err = s.put(ctx, state.PutCertificate{Certificate: c}); !errors.Is(err, errChanged) {
			break
		}
	}
	return err
}
