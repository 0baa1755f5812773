package config

import (
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"sluice/authapi/web"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/secret"
)

// ACMEConfig says which certificates the cluster orders for the public listener.
type ACMEConfig struct {
	Domains   *[]string `toml:"domains"` // a pointer, because programs compare HTTPConfig with ==
	Email     string    `toml:"email"`
	Directory string    `toml:"directory"`
	CAFile    string    `toml:"ca_file"` // PEM; authorities of the directory's own certificate; "": the system's
}

const (
	letsEncrypt  = "https://acme-v02.api.letsencrypt.org/directory"
	maxDomains   = 100
	maxDirectory = 512 // bytes; the replicated state has a bound too
)

// Names returns the domains. Without any, the cluster orders nothing.
func (c ACMEConfig) Names() []string {
	if c.Domains == nil {
		return nil
	}
	return *c.Domains
}

// RootCAs reads CAFile. It returns nil for the system's authorities.
func (c ACMEConfig) RootCAs() (*x509.CertPool, error) {
	if c.CAFile == "" {
		return nil, nil
	}
	return secret.LoadPool(c.CAFile)
}

// NormalDomain returns a name as certificates have it: in lower-case ASCII, without a final dot. An invalid name stays invalid.
func NormalDomain(name string) string {
	return netname.NormalHost(strings.TrimSpace(name))
}

// DomainProblem says why the authority would issue no certificate for a name, or returns "".
func (c ACMEConfig) DomainProblem(name string) string {
	_, notAddress := netip.ParseAddr(strings.Trim(name, "[]"))
	normal := NormalDomain(name)
	_, invalid := idna.Registration.ToASCII(normal)
	switch {
	case strings.Contains(name, "*"):
		return fmt.Sprintf("Sluice orders no wildcard such as %s: list each name, or use http.tls_cert", logging.Quote(name))
	case notAddress == nil:
		return fmt.Sprintf("want a domain name, not the address %s", logging.Quote(name))
	case invalid != nil || !netname.IsHost(normal):
		return fmt.Sprintf("want a name such as api.example.com, without a scheme, a port or a path, not %s", logging.Quote(name))
	case normal != name:
		return fmt.Sprintf("write %s as %q", logging.Quote(name), normal)
	case c.Directory == letsEncrypt && !strings.Contains(name, "."):
		return fmt.Sprintf("Let's Encrypt needs a public name such as api.example.com, not %q", name)
	}
	return ""
}

func (v *validator) acme() {
	a := v.c.HTTP.ACME
	names := a.Names()
	if _, err := a.RootCAs(); err != nil {
		v.fail("http.acme.ca_file", "%v", err)
	}
	if len(names) == 0 {
		// Otherwise the node would serve plain HTTP without a word.
		others := []string{"http.acme", "http.acme.email", "http.acme.directory", "http.acme.ca_file"}
		if slices.ContainsFunc(others, v.c.Sets) && !v.c.Sets("http.acme.domains") {
			v.fail("http.acme.domains", `is missing: list the names that need a certificate, as in ["api.example.com"], `+
				"or remove [http.acme] and all SLUICE_HTTP__ACME__ variables")
		}
		return
	}
	if len(names) > maxDomains {
		v.fail("http.acme.domains", "want at most %d names, not %d: use http.tls_cert or a proxy for more", maxDomains, len(names))
		return
	}
	for i, name := range names {
		key := fmt.Sprintf("http.acme.domains[%d]", i)
		if problem := a.DomainProblem(name); problem != "" {
			v.fail(key, "%s", problem)
		} else if slices.Contains(names[:i], name) {
			v.fail(key, "%q is listed twice", name)
		}
	}
	if _, ok := web.NormalEmail(a.Email); a.Email != "" && !ok {
		v.fail("http.acme.email", "want an e-mail address, such as you@example.com, not %s", logging.Quote(a.Email))
	}
	if problem := netname.URLProblem(a.Directory, true); problem != "" {
		v.fail("http.acme.directory", "%s", problem)
	} else if len(a.Directory) > maxDirectory {
		v.fail("http.acme.directory", "want at most %d bytes, not %d", maxDirectory, len(a.Directory))
	}
}
