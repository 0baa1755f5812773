// Package probecli implements `sluice probe`, which tests from outside that the nodes check a site's requests.
//
// The command announces a random value to the nodes, sends requests that carry it, and collects the nodes' records of them (rounds.go).
// The function judge compares the responses with the records (judge.go). Extra requests then look for ways around a refusal, and are
// judged by their bodies (extras.go).
package probecli

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"

	"golang.org/x/net/http/httpguts"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/secret"
)

// Command is `sluice probe`.
type Command struct {
	URLs   []string `arg:"" name:"url" help:"A URL of the site, as clients call it. If it has no path, the routes of its host are tried too."`
	Key    *string  `placeholder:"KEY" help:"Also send this API key; '-' reads it from standard input. Without it, the probe cannot judge a preflight's response. Over plain HTTP to another machine, this needs --yes."`
	CAFile string   `name:"ca-file" placeholder:"FILE" help:"CA certificates (PEM) for verifying the site, in place of the system's."`
	adminclient.Flags
}

// Run probes the URLs, and prints what it has found. It returns an error if there is a finding.
func (c *Command) Run(ctx context.Context, env shell.Env) error {
	urls, err := parseURLs(c.URLs)
	if err != nil {
		return err
	}
	key, err := c.readKey(env, urls)
	if err != nil {
		return err
	}
	roots, err := c.readRoots()
	if err != nil {
		return err
	}
	admin, ctx, cancel, err := c.Begin(ctx, env, requestlog.ProbeLifetime)
	if err != nil {
		return err
	}
	defer cancel()
	result, err := probe(ctx, admin, newSender(key, roots), urls)
	if err != nil {
		return err
	}
	if err := c.Print(env, result, func(w io.Writer) error { return result.write(w) }); err != nil {
		return err
	}
	if len(result.Findings) > 0 {
		return errors.New("the site has not passed the probe")
	}
	return nil
}

// parseURLs checks the arguments. Its errors quote none, because an argument may be a key or have a password.
func parseURLs(arguments []string) (urls []*url.URL, err error) {
	for i, text := range arguments {
		u, err := url.Parse(text)
		if err != nil || !slices.Contains([]string{"http", "https"}, u.Scheme) || u.Hostname() == "" {
			return nil, shell.Usagef("argument %d is not a URL such as https://api.example.com/orders", i+1)
		}
		if u.User != nil {
			return nil, shell.Usagef("URL %d has a user name: remove it, and give a key with --key", i+1)
		}
		if u.Query().Has(requestlog.ProbeParameter) {
			return nil, shell.Usagef("URL %d has the parameter %s: remove it, because the probe adds its own", i+1, requestlog.ProbeParameter)
		}
		urls = append(urls, u)
	}
	return urls, nil
}

// readKey returns the key of --key, or "" without that flag.
func (c *Command) readKey(env shell.Env, urls []*url.URL) (string, error) {
	if c.Key == nil {
		return "", nil
	}
	for _, u := range urls {
		exposed := u.Scheme == "http" && !adminclient.Loopback(net.JoinHostPort(u.Hostname(), "0"))
		if exposed && !c.Yes {
			return "", shell.Usagef("the key would cross the network to %s unencrypted: use https, leave out --key, or allow it with --yes", u.Host)
		}
	}
	key, err := shell.Argument(env, *c.Key)
	if err != nil {
		return "", fmt.Errorf("--key: %w", err)
	}
	if !httpguts.ValidHeaderFieldValue(key) {
		return "", shell.Usagef("--key has a control character: give only the key")
	}
	return key, nil
}

// readRoots returns the certificates of --ca-file, or nil without that flag.
func (c *Command) readRoots() (*x509.CertPool, error) {
	if c.CAFile == "" {
		return nil, nil
	}
	roots, err := secret.LoadPool(c.CAFile)
	if err != nil {
		return nil, shell.Usagef("--ca-file: %v", err)
	}
	return roots, nil
}
