package acme

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"sluice/raftfsm/state"
)

// This file talks to the authority.

const (
	requestTimeout = 30 * time.Second
	maxResponse    = 1 << 20
)

// authority is the connection for one order. Only one goroutine uses it.
type authority struct {
	s         *Service
	client    *acmez.Client
	transport *http.Transport

	reached    bool          // a request has got a response
	retryAfter time.Duration // the longest pause that a refusal has asked for
}

// connect returns a connection that must be closed.
func (s *Service) connect() *authority {
	a := &authority{s: s, transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: s.cfg.RootCAs, MinVersion: tls.VersionTLS12},
		TLSHandshakeTimeout: requestTimeout,
	}}
	a.client = &acmez.Client{
		Client: &acme.Client{
			Directory: s.cfg.Directory, UserAgent: "sluice/" + s.cfg.Version, HTTPClient: &http.Client{Transport: a, Timeout: requestTimeout},
		},
		ChallengeSolvers: map[string]acmez.Solver{acme.ChallengeTypeTLSALPN01: a},
	}
	return a
}

func (a *authority) close() { a.transport.CloseIdleConnections() }

// RoundTrip bounds each response, and notes the Retry-After of a refusal. The library does neither.
func (a *authority) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := a.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	a.reached = true
	if resp.StatusCode >= http.StatusBadRequest {
		text := resp.Header.Get("Retry-After")
		if seconds, err := strconv.ParseInt(text, 10, 32); err == nil {
			a.retryAfter = max(a.retryAfter, time.Duration(seconds)*time.Second)
		} else if at, err := http.ParseTime(text); err == nil {
			a.retryAfter = max(a.retryAfter, time.Until(at))
		}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxResponse))
	if err != nil {
		return nil, err
	}
	resp.Body = io.NopCloser(bytes.NewReader(widenWindow(body)))
	return resp, nil
}

// widenWindow returns a response's body, in which a suggested window lasts at least two seconds. acmez v3.2.0 discards a shorter one,
// although that is how an authority may say "renew now". Pebble does so for a revoked certificate.
func widenWindow(body []byte) []byte {
	const shortest = 2 * time.Second
	var info acme.RenewalInfo
	window := &info.SuggestedWindow
	if json.Unmarshal(body, &info) != nil || !window.End.After(window.Start) || window.End.Sub(window.Start) >= shortest {
		return body
	}
	window.Start = window.End.Add(-shortest)
	widened, _ := json.Marshal(info) // after an error, the library reports an empty body
	return widened
}

// pauseAfter returns the back-off after this attempt has failed.
func (a *authority) pauseAfter(attempt int64) time.Duration {
	if !a.reached {
		return min(backOff(attempt), unreachablePause)
	}
	return backOff(attempt)
}

// Present implements acmez.Solver. The library asks the authority for its check afterwards.
func (a *authority) Present(ctx context.Context, c acme.Challenge) error {
	return a.s.prepareAll(ctx, Challenge{Name: c.Identifier.Value, KeyAuthorization: c.KeyAuthorization})
}

// CleanUp implements acmez.Solver. See [Service.Prepare] for why it does nothing.
func (a *authority) CleanUp(context.Context, acme.Challenge) error { return nil }

// order returns the record of a new certificate with a new key.
func (a *authority) order(ctx context.Context, previous stored) (state.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()
	c := state.Certificate{Directory: previous.Directory, Name: previous.Name}
	directory, err := a.client.GetDirectory(ctx)
	if err != nil {
		return c, err
	}
	if err := a.replaceAccountKey(ctx); err != nil {
		a.s.cfg.Log.Warn("the account's key is not replaced; the next order tries again", "error", err)
	}
	a.s.accountInUse.RLock()
	defer a.s.accountInUse.RUnlock()
	account, err := a.account(ctx)
	if err != nil {
		return c, err
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return c, err
	}
	csr, err := acmez.NewCSR(key, []string{c.Name})
	if err != nil {
		return c, err
	}
	params, err := acmez.OrderParametersFromCSR(account, csr)
	if err != nil {
		return c, err
	}
	// An order that names its predecessor is exempt from rate limits. But the authority refuses it if it has forgotten that
	// certificate, so every second attempt does without.
	replaces := directory.RenewalInfo != "" && previous.pair != nil && previous.Account == account.Location
	if replaces && previous.Attempts%2 == 1 {
		params.Replaces = previous.pair.Leaf
	}
	chains, err := a.client.ObtainCertificate(ctx, params)
	if err != nil {
		return c, err
	}

	// The first chain is the authority's default. It must work before it replaces one that does.
	pair, err := tls.X509KeyPair(chains[0].ChainPEM, keyPEM)
	if err == nil {
		err = pair.Leaf.VerifyHostname(c.Name)
	}
	if err != nil {
		return c, fmt.Errorf("the authority's certificate is unusable: %w", err)
	}
	c.Chain, c.Account = chains[0].ChainPEM, account.Location
	c.NotBefore, c.NotAfter = pair.Leaf.NotBefore.UnixMilli(), pair.Leaf.NotAfter.UnixMilli()
	scheduleNew(&c, chains[0].RenewalInfo, a.s.cfg.Clock().UnixMilli())
	c.SealedKey, err = a.s.cfg.Sealer.Seal(c.KeyPurpose(), keyPEM)
	return c, err
}
