package config

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/policy/route"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/secret"
)

// Validate returns a *ConfigError with every problem, or nil. It reads the secrets, keys and certificates that c names.
func (c Config) Validate() error {
	return errorOf(c.problems())
}

// errorOf returns a *ConfigError with the problems, or nil if there are none.
func errorOf(problems []tomlfile.Problem) error {
	if len(problems) == 0 {
		return nil
	}
	return &ConfigError{Mistakes: problems}
}

// addUnrelated adds more to the problems of reading, except for the settings that could not be read. Such a setting has kept its default,
// which says nothing about the text.
func addUnrelated(reading, more []tomlfile.Problem) []tomlfile.Problem {
	unreadable := make(map[string]bool, len(reading))
	for _, m := range reading {
		unreadable[m.Key] = true
	}
	return append(reading, slices.DeleteFunc(more, func(m tomlfile.Problem) bool { return unreadable[m.Key] })...)
}

func (c *Config) problems() []tomlfile.Problem {
	v := validator{c: c}
	v.general()
	v.onFailure()
	v.between("restore_shares_after", v.c.RestoreSharesAfter, 0, maxRestoreSharesAfter)
	v.cors()
	v.log()
	v.accessLog()
	v.members()
	v.console()
	v.mail()
	v.listeners()
	v.http()
	v.peerFiles()
	v.trust().Check()
	v.raft()
	v.tracing()
	v.storage()
	v.usage()
	v.backup()
	v.webhooks()
	v.membership()
	v.limits()
	v.auth()
	v.scopes()
	v.identityHeaders()
	v.issuers(c.Auth.Issuers)
	v.routes(c.Routes)
	v.build()
	return v.problems
}

// build lets the API build its limits and routes, if nothing is wrong so far: whatever it refuses would stop the node's start, or keep
// live settings from coming into force.
func (v *validator) build() {
	if len(v.problems) > 0 {
		return
	}
	var route *route.RouteError
	switch err := v.c.checkLive(); {
	case errors.As(err, &route):
		v.fail(fmt.Sprintf("routes[%d].path", route.Index), "%v", route.Err)
	case err != nil:
		v.fail("", "%v", err)
	}
}

// checkLive returns the error with which package authapi would refuse the live settings.
func (c *Config) checkLive() error {
	if c.withoutFiles {
		_, err := c.Compile()
		return err
	}
	live, err := c.APILive()
	if err != nil {
		return err
	}
	return live.Check()
}

type validator struct {
	c        *Config
	problems []tomlfile.Problem
	// kept is set for settings that are already in force. Checks that earlier releases did not have are then skipped.
	kept bool
}

func (v *validator) fail(key, format string, args ...any) {
	v.problems = append(v.problems, v.c.origins.Problem(key, format, args...))
}

// also names the other half of a conflict, with its place if it has one.
func (v *validator) also(key string) string {
	if p, ok := v.c.origins.At(key); ok {
		return key + " (" + p.String() + ")"
	}
	return key
}

func (v *validator) oneOf(key, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		quoted := make([]string, len(allowed))
		for i, a := range allowed {
			quoted[i] = strconv.Quote(a)
		}
		v.fail(key, "want %s, not %s%s", strings.Join(quoted, " or "), logging.Quote(value), tomlfile.Suggest(value, allowed))
	}
}

func (v *validator) between(key string, value, minimum, maximum tomlfile.Duration) {
	if value < minimum || value > maximum {
		v.fail(key, "want %s to %s, not %s", minimum, maximum, value)
	}
}

func (v *validator) count(key string, value, minimum, maximum int64) {
	if value < minimum || value > maximum {
		v.fail(key, "want %d to %d, not %d", minimum, maximum, value)
	}
}

const day = tomlfile.Duration(24 * time.Hour)

// listeners checks the addresses of all listeners, and that no two of them collide.
func (v *validator) listeners() {
	c := v.c
	type listener struct{ key, address string }
	listeners := []listener{{"http.listen", c.HTTP.Listen}, {"peer.listen", c.Peer.Listen}, {"gossip.listen", c.Gossip.Listen}, {"admin.listen", c.Admin.Listen},
		{"grpc.listen", c.GRPC.Listen}, {"gubernator.listen", c.Gubernator.Listen}}
	optional := []string{"admin.listen", "grpc.listen", "gubernator.listen"}
	for i, l := range listeners {
		if l.address == "" && slices.Contains(optional, l.key) {
			continue
		}
		if _, isSocket := netname.SocketPath(l.address); isSocket && l.key == "admin.listen" {
			continue // see admin
		}
		if problem := netname.Problem(l.address, true); problem != "" {
			v.fail(l.key, "%s", problem)
			continue
		}
		for _, other := range listeners[:i] {
			if netname.Collide(l.address, other.address) {
				v.fail(l.key, "%s collides with %s, which is %s", l.address, v.also(other.key), other.address)
			}
		}
	}
	for _, a := range []struct{ key, advertise, listen string }{{"peer", c.Peer.Advertise, c.Peer.Listen}, {"gossip", c.Gossip.Advertise, c.Gossip.Listen}} {
		switch {
		case a.advertise == "" && netname.Wildcard(a.listen):
			v.fail(a.key+".advertise", "is missing: %s is %s, and the other nodes need an address to reach this one at", v.also(a.key+".listen"), a.listen)
		case a.advertise != "" && a.advertise != a.listen:
			if problem := netname.Problem(a.advertise, false); problem != "" {
				v.fail(a.key+".advertise", "%s", problem)
			}
		}
	}
}

// certificate checks a listener's pair of tls_cert and tls_key.
func (v *validator) certificate(listener, cert, key string) {
	certKey, keyKey := listener+".tls_cert", listener+".tls_key"
	switch {
	case cert != "" && key == "":
		v.fail(keyKey, "is missing: %s is set", v.also(certKey))
	case cert == "" && key != "":
		v.fail(certKey, "is missing: %s is set", v.also(keyKey))
	case cert != "":
		if _, _, err := secret.LoadCertificate(cert, key); err != nil {
			v.fail(certKey, "%v", err)
		}
	}
}
