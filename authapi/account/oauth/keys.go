package oauth

import (
	"context"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"sluice/authapi/issuer"
	"sluice/authapi/replica"
)

const (
	// keysEvery is how often a provider's key set is fetched at most, whatever its tokens name.
	keysEvery = 10 * time.Second
	// keysFor is how long a key set is used before it is fetched again, so that a withdrawn key stops working.
	keysFor = issuer.DefaultRefreshInterval
)

// keySource holds the keys of one provider. It replaces the key set of go-oidc, which does not know the algorithm name Ed25519.
type keySource struct {
	url    string
	client *http.Client
	clock  replica.Clock

	turn    chan struct{} // a lock for the fields below, whose wait a context can end
	fetched time.Time
	keys    issuer.Keys
}

// current returns the keys. It fetches them first if they are as old as maxAge. If that fails, it returns the previous keys too.
func (k *keySource) current(ctx context.Context, maxAge time.Duration) (issuer.Keys, error) {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if k.clock().Sub(k.fetched) < maxAge {
		return k.keys, nil
	}
	keys, err := k.fetch(ctx)
	if err != nil {
		if k.keys != nil { // an outage must not delay each sign-in
			k.fetched = k.clock().Add(keysEvery - keysFor)
		}
		return k.keys, fmt.Errorf("fetch key set: %w", err)
	}
	k.keys, k.fetched = keys, k.clock()
	return keys, nil
}

func (k *keySource) fetch(ctx context.Context) (issuer.Keys, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, k.url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Cache-Control", "no-cache")
	res, err := k.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, statusError(res.StatusCode)
	}
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, err
	}
	return issuer.ReadKeys(body)
}

// signatureCheck checks the signature of one ID token. It keeps the error, because the verifier passes on only its text.
type signatureCheck struct {
	source    *keySource
	algorithm string
	err       error
}

// VerifySignature implements oidc.KeySet.
func (c *signatureCheck) VerifySignature(ctx context.Context, token string) (claims []byte, err error) {
	for _, maxAge := range []time.Duration{keysFor, keysEvery} {
		keys, unfetched := c.source.current(ctx, maxAge)
		if c.algorithm, claims, err = keys.Verify(token); err == nil {
			return claims, nil
		}
		if errors.Is(err, issuer.ErrMustAsk) {
			err = errors.New("the signature matches no key of the provider")
		}
		if unfetched != nil {
			err = unfetched
			break
		}
	}
	c.err = err
	return nil, err
}

// accessTokenHash returns the at_hash of an access token (OpenID Connect Core 1.0, section 3.1.3.6).
func accessTokenHash(algorithm, token string) string {
	hash := sha512.New() // also for Ed25519
	switch {
	case strings.HasSuffix(algorithm, "256"):
		hash = sha256.New()
	case strings.HasSuffix(algorithm, "384"):
		hash = sha512.New384()
	}
	hash.Write([]byte(token))
	return base64.RawURLEncoding.EncodeToString(hash.Sum(nil)[:hash.Size()/2])
}
