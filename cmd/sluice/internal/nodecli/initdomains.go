package nodecli

import (
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/base/distinct"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
)

// This file has what --domain adds to `sluice init`.

// httpsPort is the only port at which an authority checks a name.
const httpsPort = 443

// completeDomains checks and normalizes the names of --domain, and adds the host of --public-url.
func (c *InitCommand) completeDomains() error {
	if c.Domain == nil {
		return nil
	}
	if len(c.Domain) == 0 {
		return shell.Usagef("--domain is empty: leave the flag out for plain HTTP")
	}
	var names []string
	add := func(flag, name string) error {
		name = config.NormalDomain(name)
		if problem := config.Default().HTTP.ACME.DomainProblem(name); problem != "" {
			return shell.Usagef("%s: %s", flag, problem)
		}
		names = distinct.Append(names, name)
		return nil
	}
	for _, name := range c.Domain {
		if err := add("--domain", name); err != nil {
			return err
		}
	}
	if u, err := url.Parse(c.PublicURL); err == nil && u.Host != "" {
		if u.Scheme != "https" {
			return shell.Usagef("--public-url: with --domain, the node serves only HTTPS: begin the URL with https://")
		}
		if err := add("--public-url", u.Hostname()); err != nil {
			return err
		}
	}
	if u, err := url.Parse(c.Upstream); err == nil && u.Scheme == "https" && slices.Contains(names, config.NormalDomain(strings.TrimSuffix(u.Host, ":443"))) {
		return shell.Usagef("--upstream: %s will lead to Sluice itself: give the application's own address", u.Host)
	}
	c.Domain = names
	return nil
}

// printDomains says what the authority needs, and whose terms the node accepts.
func (n *newNode) printDomains(w io.Writer) {
	fmt.Fprintf(w, "Sluice will get certificates for %s from Let's Encrypt.\n", strings.Join(n.Domain, ", "))
	fmt.Fprintln(w, "By starting it, you accept Let's Encrypt's terms of service: https://letsencrypt.org/repository/")
	switch _, port := splitPort(n.HTTP); {
	case len(n.Members) > 1:
		fmt.Fprintf(w, "First point each name at your balancer in DNS. It must pass TCP from port %d to the nodes' port %d, without ending TLS.\n", httpsPort, port)
	case port != httpsPort && !n.publishesAdmin():
		fmt.Fprintf(w, "First point each name at this machine in DNS, and forward TCP from the internet's port %d to port %d.\n", httpsPort, port)
	default:
		fmt.Fprintf(w, "First point each name at this machine in DNS, and open port %d to the internet.\n", httpsPort)
	}
	fmt.Fprint(w, "A certificate takes some seconds. `sluice cluster status` shows it, or why it is missing.\n\n")
}
