package main

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"
)

const (
	issuerName = "https://login.bench.example/"
	audience   = "https://api.bench.example"
	keyID      = "bench"
)

// issuer stands for a provider such as Auth0. All servers of a comparison get the same tokens from it.
type issuer struct {
	algorithm string // RS256 or ES256

	// signAll sets the rest.
	key       crypto.Signer
	keySet    string // the public key as a JWKS
	publicPEM []byte
	tokens    []string // one for each user
}

// signAll makes the key and the tokens of so many users, unless it has done so before.
func (is *issuer) signAll(ctx context.Context, users int) error {
	if is.tokens != nil {
		return nil
	}
	if err := is.makeKey(); err != nil {
		return fmt.Errorf("make the issuer's key: %w", err)
	}
	tokens, errs := make([]string, users), make([]error, runtime.NumCPU())
	var group sync.WaitGroup
	for worker := range errs {
		group.Go(func() {
			for user := worker; user < users && errs[worker] == nil && ctx.Err() == nil; user += len(errs) {
				tokens[user], errs[worker] = is.sign(claimsOf(user))
			}
		})
	}
	group.Wait()
	if err := errors.Join(errors.Join(errs...), ctx.Err()); err != nil {
		return fmt.Errorf("sign tokens: %w", err)
	}
	is.tokens = tokens
	return nil
}

func (is *issuer) makeKey() (err error) {
	if is.algorithm == "RS256" {
		is.key, err = rsa.GenerateKey(rand.Reader, 2048)
	} else {
		is.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	}
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKIXPublicKey(is.key.Public())
	if err != nil {
		return err
	}
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: is.key.Public(), KeyID: keyID, Algorithm: is.algorithm}}})
	is.publicPEM, is.keySet = pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), string(set)
	return err
}

// claimsOf returns the claims of a user's token. They are those of RFC 9068, section 2.2, with three scopes.
func claimsOf(user int) jwt.MapClaims {
	now := time.Now()
	return jwt.MapClaims{
		"iss": issuerName, "aud": audience, "sub": fmt.Sprintf("user-%024d", user), "client_id": "bench", "jti": rand.Text(),
		"iat": now.Unix(), "exp": now.Add(24 * time.Hour).Unix(), "scope": "openid profile " + tokenScope,
	}
}

func (is *issuer) sign(claims jwt.MapClaims) (string, error) {
	token := jwt.NewWithClaims(jwt.GetSigningMethod(is.algorithm), claims)
	token.Header["kid"] = keyID
	return token.SignedString(is.key)
}
