package adminclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/secret"
)

// adminTarget is a listener to call.
type adminTarget struct {
	name    string // for people
	base    string // of URLs, without a slash at its end
	network string // "tcp" or "unix"
	address string // as net.Dial takes it
	tls     *tls.Config
}

// namedAddress returns the address in --admin or SLUICE_ADMIN, and which of them it is. --config overrides the variable.
func (f *Flags) namedAddress(env shell.Env) (address, source string) {
	const variable = "SLUICE_ADMIN"
	if text := strings.TrimSpace(env.Variable(variable)); f.Admin == "" && f.Config == "" && text != "" && tomlfile.ClientVariable(variable, text) {
		return text, variable
	}
	return f.Admin, "--admin"
}

// target reads host:port, http://host:port, https://host:port or unix:/path, from --admin, SLUICE_ADMIN or a node's configuration.
func (f *Flags) target(env shell.Env, cfg config.Config) (*adminTarget, error) {
	given, source := f.namedAddress(env)
	given = cmp.Or(given, cfg.Admin.Listen)
	address, secure := given, false
	if scheme, rest, _ := strings.Cut(given, "://"); scheme == "http" || scheme == "https" {
		address, secure = strings.TrimSuffix(rest, "/"), scheme == "https"
	}
	t := &adminTarget{name: address, network: "tcp", address: address}
	server := "localhost"
	if path, ok := strings.CutPrefix(address, "unix:"); ok {
		if path == "" || address != given {
			return nil, shell.Usagef("%s: want unix: and a path, not %q", source, given)
		}
		t.network, t.address, t.base = "unix", path, "localhost"
	} else {
		host, port, err := net.SplitHostPort(address)
		if err != nil || port == "" || port == "0" || strings.Contains(address, "/") {
			return nil, shell.Usagef("%s: want host:port, http://host:port, https://host:port or unix:/path, not %q", source, given)
		}
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			host = "127.0.0.1" // it listens on every address of this machine
		}
		server, t.address = host, net.JoinHostPort(host, port)
		t.base = t.address
	}
	pin := ""
	if f.Config != "" {
		pin = cfg.Admin.TLSCert
	}
	var err error
	if secure || pin != "" || f.AdminCA != "" || f.AdminCert != "" || f.AdminKey != "" {
		if t.tls, err = f.tls(server, pin); err != nil {
			return nil, err
		}
		t.base = "https://" + t.base
	} else {
		t.base = "http://" + t.base
	}
	if t.network == "tcp" {
		t.name = t.base
	}
	return t, nil
}

// tls verifies the listener by --admin-ca, or by the certificate that its node's own configuration names, or as any web server.
func (f *Flags) tls(server, pin string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: server}
	if (f.AdminCert == "") != (f.AdminKey == "") {
		return nil, shell.Usagef("--admin-cert and --admin-key must be used together")
	}
	if f.AdminCert != "" {
		pair, err := loadKeyPair(f.AdminCert, f.AdminKey)
		if err != nil {
			return nil, shell.Usagef("--admin-cert: %v", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	switch {
	case f.AdminCA != "":
		roots, err := secret.LoadPool(f.AdminCA)
		if err != nil {
			return nil, shell.Usagef("--admin-ca: %v", err)
		}
		config.RootCAs = roots
	case pin != "":
		chain, err := loadCertificates(pin)
		if err != nil {
			return nil, shell.Usagef("admin.tls_cert: %v", err)
		}
		want := chain[0].Raw
		// The file says which certificate it must be, whatever names that has and whoever signed it.
		config.InsecureSkipVerify = true
		config.VerifyConnection = func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 || !bytes.Equal(state.PeerCertificates[0].Raw, want) {
				return fmt.Errorf("the listener's certificate is not the one in %s", pin)
			}
			return nil
		}
	}
	return config, nil
}

// certificateProblem returns why a listener and a caller do not take each other's certificates, and what to do. It returns "" for other errors.
func certificateProblem(err error) string {
	var authority x509.UnknownAuthorityError
	var host x509.HostnameError
	var invalid x509.CertificateInvalidError
	var plain tls.RecordHeaderError
	var alert tls.AlertError
	switch {
	case errors.As(err, &authority):
		return "its certificate is not from an authority that this machine trusts: specify the authority's file with --admin-ca"
	case errors.As(err, &host):
		names := host.Certificate.DNSNames
		for _, ip := range host.Certificate.IPAddresses {
			names = append(names, ip.String())
		}
		return fmt.Sprintf("its certificate is for %s, not %s: call it by a name that it has", strings.Join(names, ", "), host.Host)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("its certificate is valid from %s to %s", invalid.Cert.NotBefore.UTC().Format(time.RFC3339), invalid.Cert.NotAfter.UTC().Format(time.RFC3339))
	case errors.Is(err, http.ErrSchemeMismatch), errors.As(err, &plain):
		return "the listener does not use TLS: leave https:// out"
	case errors.As(err, &alert) && strings.Contains(alert.Error(), "certificate"):
		return "the listener requires a client certificate that it trusts: specify one with --admin-cert and --admin-key"
	}
	return ""
}

// loadCertificates reads a PEM file that has at least one certificate. Errors name the file.
func loadCertificates(path string) ([]*x509.Certificate, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	list, err := secret.ParseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return list, nil
}

// loadKeyPair reads a certificate and its key. Errors name the files.
func loadKeyPair(certificate, key string) (tls.Certificate, error) {
	var texts [2][]byte
	for i, path := range []string{certificate, key} {
		var err error
		if texts[i], err = os.ReadFile(path); err != nil {
			return tls.Certificate{}, err
		}
	}
	pair, err := secret.ParseKeyPair(texts[0], texts[1])
	if err != nil {
		return pair, fmt.Errorf("%s and %s: %w", certificate, key, err)
	}
	return pair, nil
}

// transport connects to the target whatever a URL says. A proxy of the environment's must not see the token, and would make
// the caller a stranger.
func (t *adminTarget) transport() *http.Transport {
	return &http.Transport{
		Proxy:           nil,
		TLSClientConfig: t.tls,
		IdleConnTimeout: time.Second, // the listener takes few connections, so a command that waits must not hold one
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, t.network, t.address)
		},
	}
}
