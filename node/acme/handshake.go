package acme

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"sluice/node/secret"
)

// This file chooses the certificate for a handshake.

// TLS returns the public listener's configuration, or nil for plain HTTP.
func (s *Service) TLS() *tls.Config {
	if len(s.cfg.Domains) == 0 {
		return s.cfg.Files.PublicTLS()
	}
	config := secret.ListenerTLS(func(hello *tls.ClientHelloInfo) *tls.Certificate { return s.choose(strings.ToLower(hello.ServerName)) })
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if !slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
			return nil, nil
		}
		found, _ := s.challenges.Load(strings.ToLower(hello.ServerName))
		challenge, _ := found.(*tls.Config) // without one, the handshake fails for lack of a common protocol
		return challenge, nil
	}
	return config
}

// choose returns the certificate that a client who asks for name is most likely to trust.
func (s *Service) choose(name string) *tls.Certificate {
	if !slices.Contains(s.cfg.Domains, name) {
		// A site that switches over may have further names in its file, such as a wildcard.
		if file := s.fileFor(name); file != nil {
			return file
		}
		name = s.cfg.Domains[0]
	}
	// A previous authority's certificate comes last, because that authority may be one for tests.
	candidates := []*tls.Certificate{s.record(name).pair, s.fileFor(name)}
	for _, r := range s.current.Load().records {
		if r.Name == name {
			candidates = append(candidates, r.pair)
		}
	}
	candidates = slices.DeleteFunc(candidates, func(c *tls.Certificate) bool { return c == nil })
	if len(candidates) == 0 {
		return cmp.Or(s.cfg.Files.Current(), s.selfSigned)
	}
	// If all have expired, this node's clock may be wrong.
	now := s.cfg.Clock()
	valid := slices.IndexFunc(candidates, func(c *tls.Certificate) bool { return now.Before(c.Leaf.NotAfter) })
	return candidates[max(valid, 0)]
}

// fileFor returns the certificate of http.tls_cert if it covers name, or nil.
func (s *Service) fileFor(name string) *tls.Certificate {
	if file := s.cfg.Files.Current(); file != nil && file.Leaf.VerifyHostname(name) == nil {
		return file
	}
	return nil
}

// FileExpiry returns when the certificate of http.tls_cert expires, in Unix seconds. It returns 0 if no handshake gets that certificate.
func (s *Service) FileExpiry() float64 {
	file := s.cfg.Files.Current()
	if file == nil || len(s.cfg.Domains) == 0 {
		return s.cfg.Files.Expiry()
	}
	getsFile := func(name string) bool { return s.choose(strings.ToLower(name)) == file }
	if slices.ContainsFunc(slices.Concat(s.cfg.Domains, file.Leaf.DNSNames), getsFile) {
		return s.cfg.Files.Expiry()
	}
	return 0
}

// Served returns the certificates at whose expiry handshakes begin to fail, by their domain or as "http.tls_cert".
func (s *Service) Served() map[string]*x509.Certificate {
	served := map[string]*x509.Certificate{}
	if s.FileExpiry() > 0 {
		served["http.tls_cert"] = s.cfg.Files.Current().Leaf
	}
	for _, name := range s.cfg.Domains {
		chosen, file := s.choose(name), s.fileFor(name)
		if chosen == s.selfSigned || chosen == s.cfg.Files.Current() {
			continue
		}
		if file != nil && file.Leaf.NotAfter.After(chosen.Leaf.NotAfter) {
			chosen = file // it takes over in time
		}
		served[name] = chosen.Leaf
	}
	return served
}

// Challenge is what proves to the authority that the cluster has a name. It is not a secret. Keys are on the wire between versions.
type Challenge struct {
	Name             string `cbor:"1,keyasint,omitempty"`
	KeyAuthorization string `cbor:"2,keyasint,omitempty"`
}

// Prepare makes this node answer a challenge, and returns its setup. An empty challenge only asks for the setup.
//
// The name need not be one of this node's domains, so names can be added node by node. A challenge stays until the next one for its
// name, because it is useless to any other account.
func (s *Service) Prepare(_ context.Context, _ string, c Challenge) (Setup, error) {
	if c.Name == "" {
		return s.cfg.Setup, nil
	}
	proof, err := acmez.TLSALPN01ChallengeCert(acme.Challenge{
		Identifier: acme.Identifier{Type: "dns", Value: c.Name}, KeyAuthorization: c.KeyAuthorization,
	})
	if err != nil {
		return Setup{}, err
	}
	config := secret.ListenerTLS(func(*tls.ClientHelloInfo) *tls.Certificate { return proof })
	config.NextProtos, config.SessionTicketsDisabled = []string{acmez.ACMETLS1Protocol}, true
	s.challenges.Store(c.Name, config)
	return s.cfg.Setup, nil
}

// selfSign returns the certificate that lets a balancer's health checks pass before the first order.
func selfSign(names []string, now time.Time) (*tls.Certificate, error) {
	key, _, err := newKey()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Sluice temporary certificate"}, DNSNames: names,
		NotBefore: now.Add(-time.Hour), NotAfter: now.AddDate(1, 0, 0),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}

// newKey returns a key for a certificate or an account, and its PEM.
func newKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), err
}
