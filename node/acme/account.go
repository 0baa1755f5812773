package acme

import (
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"sluice/authapi/base/tick"
	"sluice/raftfsm/state"
)

// This file keeps the cluster's account at the authority.

// accountName is the name of the account's record.
const accountName = ""

// keyChangePause is how long the account signs nothing after a change of its key. Let's Encrypt's servers cache the previous key for
// five seconds. The pause ends at the record's RetryAt, so it also holds for the next leader.
const keyChangePause = 10 * time.Second

// account returns the cluster's account, and registers one if the authority knows none. That accepts the terms of service.
func (a *authority) account(ctx context.Context) (acme.Account, error) {
	a.s.registering.Lock()
	defer a.s.registering.Unlock()
	pause := time.UnixMilli(a.s.record(accountName).RetryAt).Sub(a.s.cfg.Clock())
	if pause > 0 && !tick.Pause(ctx, min(pause, keyChangePause)) {
		return acme.Account{}, ctx.Err()
	}
	var contact []string
	if a.s.cfg.Email != "" {
		contact = []string{"mailto:" + a.s.cfg.Email}
	}
	if key := a.s.accountKey(); key != nil {
		account, err := a.client.GetAccount(ctx, acme.Account{PrivateKey: key})
		if err == nil {
			a.updateContact(ctx, account, contact)
			return account, nil
		}
		// A deactivated account is "unauthorized", and its key can never be used again.
		refusal, _ := errors.AsType[acme.Problem](err)
		if refusal.Type != acme.ProblemTypeAccountDoesNotExist && refusal.Type != acme.ProblemTypeUnauthorized {
			return account, err
		}
	}

	// The key is stored first, so that a node that keeps crashing does not keep registering.
	key, keyPEM, err := newKey()
	if err != nil {
		return acme.Account{}, err
	}
	if err := a.s.storeAccountKey(ctx, keyPEM, 0); err != nil {
		return acme.Account{}, err
	}
	return a.client.NewAccount(ctx, acme.Account{PrivateKey: key, Contact: contact, TermsOfServiceAgreed: true})
}

// updateContact tells the authority of a new address. A failure does not stop the order.
func (a *authority) updateContact(ctx context.Context, account acme.Account, contact []string) {
	if contact == nil || slices.Equal(account.Contact, contact) {
		return
	}
	change := acme.Account{PrivateKey: account.PrivateKey, Location: account.Location, Contact: contact}
	if _, err := a.client.UpdateAccount(ctx, change); err != nil {
		a.s.cfg.Log.Warn("the authority has not accepted http.acme.email", "error", err)
	}
}

// replaceAccountKey gives the account a new key, if an operator's renewal has asked for that. With the previous key, a thief could get
// certificates for weeks after each check. If the new key is lost before it is stored, the next order registers another account.
func (a *authority) replaceAccountKey(ctx context.Context) error {
	if a.s.record(accountName).RenewAt == 0 {
		return nil
	}
	a.s.accountInUse.Lock()
	defer a.s.accountInUse.Unlock()
	account, err := a.account(ctx)
	if err != nil || a.s.record(accountName).RenewAt == 0 {
		return err
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return err
	}
	if _, err := a.client.AccountKeyRollover(ctx, account, key); err != nil {
		return err
	}
	return a.s.storeAccountKey(ctx, keyPEM, a.s.cfg.Clock().Add(keyChangePause).UnixMilli())
}

func (s *Service) storeAccountKey(ctx context.Context, keyPEM []byte, usableAt int64) error {
	r := s.record(accountName)
	sealed, err := s.cfg.Sealer.Seal(r.KeyPurpose(), keyPEM)
	if err != nil {
		return err
	}
	return s.update(ctx, accountName, func(c *state.Certificate) { c.SealedKey, c.RenewAt, c.RetryAt = sealed, 0, usableAt })
}

// accountKey returns the key in the account's record, or nil if it has no usable one.
func (s *Service) accountKey() crypto.Signer {
	r := s.record(accountName)
	text, _ := s.cfg.Sealer.Open(r.KeyPurpose(), r.SealedKey) // empty after an error
	block, _ := pem.Decode(text)
	if block == nil {
		return nil
	}
	key, err := x509.ParseECPrivateKey(block.Bytes)
	if err != nil {
		return nil
	}
	return key
}
