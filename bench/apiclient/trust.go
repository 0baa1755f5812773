package apiclient

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"
)

// Trust says which certificates of the targets are accepted. The zero value trusts the system's authorities.
type Trust struct {
	Roots    *x509.CertPool // the trusted authorities; nil: the system's
	Insecure bool           // accept any certificate
	// ServerName is the name that the targets' certificates must have; "": each target's host.
	ServerName string
}

// TLSConfig returns the configuration for connections to server. If server is "", the dialer fills in the name.
func TLSConfig(t Trust, server string) *tls.Config {
	return &tls.Config{ServerName: cmp.Or(t.ServerName, server), MinVersion: tls.VersionTLS12, RootCAs: t.Roots, InsecureSkipVerify: t.Insecure}
}

// ErrSecurePort is for plain HTTP to a port that wants TLS.
var ErrSecurePort = errors.New("this port speaks TLS: use https://")

// Explain returns err, or ErrSecurePort if plain requests to base ended without an answer because the port speaks TLS. It adds a
// cure if the certificate is for other names, or if the target may have expected a PROXY header.
func Explain(err error, base string) error {
	mismatch, found := errors.AsType[x509.HostnameError](err)
	if found && len(mismatch.Certificate.DNSNames) > 0 {
		return fmt.Errorf("%w: pass a name from the certificate (%s) in --target", err, strings.Join(mismatch.Certificate.DNSNames, ", "))
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.ECONNRESET) {
		return err
	}
	if address, plain := strings.CutPrefix(base, "http://"); plain && speaksTLS(address) {
		return ErrSecurePort
	}
	return fmt.Errorf("%w: if the nodes have http.proxy_protocol and trust this machine, pass their balancer in --target", err)
}

// speaksTLS reports whether a handshake at host:port succeeds, with any certificate. The default port is 80.
func speaksTLS(address string) bool {
	if _, _, err := net.SplitHostPort(address); err != nil {
		address = net.JoinHostPort(address, "80")
	}
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 2 * time.Second}, Config: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS12}}
	conn, err := dialer.Dial("tcp", address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
