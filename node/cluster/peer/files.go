package peer

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"sluice/node/secret"
)

// fileCredentials are Credentials from the operator's own authority. The files are reloaded when they change. If they are
// invalid or belong to another node, the previous credentials stay in use.
type fileCredentials struct {
	peerTLS
	config  Settings
	derived *derivedCredentials
	log     *slog.Logger
	// changed is called after the authorities have changed, to verify the open connections again.
	changed func()

	current atomic.Pointer[peerFiles]
	failing atomic.Bool

	mu   sync.Mutex // one reload at a time
	seen [3][sha256.Size]byte
}

// peerFiles is what the files hold. It is immutable.
type peerFiles struct {
	cert    *tls.Certificate // nil without peer.tls_cert: the derived one
	roots   *x509.CertPool
	rootsID [sha256.Size]byte
	// certEnds is the certificate's expiry, and caEnds the earliest expiry of its authorities. Both are zero without a
	// certificate.
	certEnds, caEnds time.Time
}

// newFileCredentials reads the files for the first time. derived supplies the certificate if peer.tls_cert is not set. Its
// authority is trusted in that case and with peer.tls_accept_secret, so that nodes can switch over one at a time.
func newFileCredentials(config Settings, derived *derivedCredentials, log *slog.Logger) (*fileCredentials, error) {
	f := &fileCredentials{config: config, derived: derived, log: log, changed: func() {}}
	f.peerTLS = peerTLS{self: derived.self, now: derived.now, certificate: f.own, ownDerived: config.TLSCert == "", trusts: f.roots, keys: derived.keys}
	files, held, err := f.load()
	if err != nil {
		return nil, err
	}
	f.seen = held
	f.current.Store(files)
	return f, nil
}

func (f *fileCredentials) own() (*tls.Certificate, error) {
	if cert := f.current.Load().cert; cert != nil {
		return cert, nil
	}
	return f.derived.certificate()
}

func (f *fileCredentials) roots() peerRoots {
	r := peerRoots{files: f.current.Load().roots}
	if f.config.TLSCert == "" || f.config.TLSAcceptSecret {
		r.derived = f.derived.trusts().derived
	}
	return r
}

// load reads the files. It checks that the certificate is this node's and that the authorities accept it.
func (f *fileCredentials) load() (*peerFiles, [3][sha256.Size]byte, error) {
	var held [3][sha256.Size]byte
	text, err := os.ReadFile(f.config.TLSCA)
	if err != nil {
		return nil, held, fmt.Errorf("peer.tls_ca: %w", err)
	}
	held[2] = sha256.Sum256(text)
	files := &peerFiles{rootsID: held[2]}
	if files.roots, err = secret.ParseAuthorities(text); err != nil {
		return nil, held, fmt.Errorf("peer.tls_ca: %s: %w", f.config.TLSCA, err)
	}
	if f.config.TLSCert == "" {
		return files, held, nil
	}
	cert, pair, err := secret.LoadCertificate(f.config.TLSCert, f.config.TLSKey)
	held[0], held[1] = pair[0], pair[1]
	if err != nil {
		return nil, held, fmt.Errorf("peer.tls_cert: %w", err)
	}
	if err := secret.PeerCertificateProblem(cert, f.self); err != nil {
		return nil, held, fmt.Errorf("peer.tls_cert: %s: %w", f.config.TLSCert, err)
	}
	certificates := make([]*x509.Certificate, 0, len(cert.Certificate))
	for _, der := range cert.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, held, fmt.Errorf("peer.tls_cert: %s: %w", f.config.TLSCert, err)
		}
		certificates = append(certificates, c)
	}
	// Verify against the authorities just read, because they may have changed too.
	trial := peerTLS{now: f.now, trusts: func() peerRoots { return peerRoots{files: files.roots} }}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		chain, _, err := trial.chain(certificates, usage)
		switch {
		case errors.Is(err, errCertificateEnded):
			// Use it anyway: this node's clock may be wrong. If it is right, the peers report the refusal.
			f.log.Warn("the peer certificate is not good now", "file", f.config.TLSCert, "error", err)
			files.caEnds = cert.Leaf.NotAfter
		case errors.Is(err, errOtherAuthority):
			return nil, held, fmt.Errorf("peer.tls_cert: %s was not issued by an authority in %s: the other nodes would refuse it", f.config.TLSCert, f.config.TLSCA)
		case err != nil:
			return nil, held, fmt.Errorf("peer.tls_cert: %s: %w", f.config.TLSCert, err)
		default:
			files.caEnds = chain[1].NotAfter
			for _, c := range chain[1:] {
				if c.NotAfter.Before(files.caEnds) {
					files.caEnds = c.NotAfter
				}
			}
		}
	}
	files.cert, files.certEnds = cert, cert.Leaf.NotAfter
	return files, held, nil
}

// reload loads the files if they have changed or force is set. On an error the previous credentials stay in use.
func (f *fileCredentials) reload(force bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !force && f.held() == f.seen {
		return nil
	}
	files, held, err := f.load()
	f.seen = held
	f.failing.Store(err != nil)
	before := f.current.Load()
	if err != nil {
		f.log.Error("peer certificate not reloaded; what is in use stays", "error", err, "until", before.certEnds)
		return err
	}
	f.current.Store(files)
	if files.cert != nil {
		f.log.Info("peer certificate reloaded", "serial", files.cert.Leaf.SerialNumber.String(), "until", files.certEnds, "authority_until", files.caEnds)
	} else {
		f.log.Info("peer authorities reloaded")
	}
	if files.rootsID != before.rootsID {
		f.changed()
	}
	return nil
}

// held hashes what the files hold now; zero for one that could not be read.
func (f *fileCredentials) held() (held [3][sha256.Size]byte) {
	for i, path := range []string{f.config.TLSCert, f.config.TLSKey, f.config.TLSCA} {
		if path == "" {
			continue
		}
		if text, err := os.ReadFile(path); err == nil {
			held[i] = sha256.Sum256(text)
		}
	}
	return held
}

// expiry returns when the certificate and its authority expire, in Unix seconds, or zeros without a certificate.
func (f *fileCredentials) expiry() (cert, ca float64) {
	if f == nil || f.current.Load().cert == nil {
		return 0, 0
	}
	files := f.current.Load()
	return float64(files.certEnds.Unix()), float64(files.caEnds.Unix())
}
