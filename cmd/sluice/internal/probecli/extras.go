package probecli

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"

	"sluice/authapi/traffic/requestlog"
)

// This file chooses and judges the extra requests. None has a key. A sound site may respond to them without asking a node, so a
// missing record proves nothing.

// variant says how an extra request differs from the GET without a key.
type variant string

const (
	withoutMarker       variant = "no_marker"
	belowIndexPHP       variant = "index_php"
	atRandomPath        variant = "random_path"
	asPreflight         variant = "preflight"
	withInventedAddress variant = "invented_address"
	withOtherHost       variant = "other_host"
	withForgedHost      variant = "forged_host"
)

const (
	indexPHP       = "/index.php"
	inventedOrigin = "https://sluice-probe.invalid"
	// inventedAddress is reserved for documentation (RFC 5737). It is constant, because nodes warn of a sender that names many clients.
	inventedAddress = "203.0.113.219"
)

// planExtras adds the extra requests that the records of the GET without a key call for.
func (t *trial) planExtras() {
	own := t.keyless.target
	if slices.ContainsFunc(t.keyless.Records, readsForwardedAddress) {
		t.invented = newRequest(own, noKey, withInventedAddress)
	}
	if !t.guarded() {
		return
	}
	t.preflight = newRequest(own, noKey, asPreflight)
	t.unmarked = comparison{newRequest(own, noKey, withoutMarker)}
	if !strings.HasPrefix(own.url.Path+"/", indexPHP+"/") {
		t.belowIndex = comparison{newRequest(target{url: withPath(own.url, indexPHP+own.url.EscapedPath())}, noKey, belowIndexPHP)}
	}
}

// guarded reports whether the URL needs a credential. A public route can refuse too, but only with a 429.
func (t *trial) guarded() bool {
	return !t.keyless.succeeded() && t.keyless.refusedWith(http.StatusUnauthorized, http.StatusForbidden)
}

// readsForwardedAddress reports whether an invented address could deceive the node. Otherwise, the node would only warn of a
// missing trusted proxy: its peer, or the loopback address that its peer has named.
func readsForwardedAddress(r requestlog.ProbeRecord) bool {
	namedLoopback := clientOf(r).IsLoopback() && r.Client != r.TrustedProxy
	return r.TrustedProxy != "" && !namedLoopback
}

// refusedWith reports whether a node has refused r with one of the statuses.
func (r *request) refusedWith(statuses ...int) bool {
	return slices.ContainsFunc(r.Records, func(record requestlog.ProbeRecord) bool {
		return !record.Admitted && slices.Contains(statuses, record.Status)
	})
}

// limited reports whether a limit has refused r. A proxy may have changed the status.
func (r *request) limited() bool {
	return r.Status == http.StatusTooManyRequests || r.refusedWith(http.StatusTooManyRequests)
}

// failed reports whether r got no response that could be compared.
func (r *request) failed() bool { return r.Status == 0 || upstreamFailed(r.Status) || r.body.missing() }

// comparison is an extra GET, and then up to two GETs of random paths beside it. A single-page app has the same page at all of them.
type comparison []*request

// send sends the GET, if there is one. It adds only the random paths that are needed, because each spends a limit.
func (c *comparison) send(send func(*request)) {
	for i := 0; i < len(*c); i++ {
		r := (*c)[i]
		send(r)
		if i < 2 && r.succeeded() && (i == 0 || c.differs()) {
			*c = append(*c, newRequest(target{url: withPath(r.url, randomSibling(r.url.EscapedPath()))}, noKey, atRandomPath))
		}
	}
}

// randomSibling replaces the last segment of a path. It keeps a final slash, which many applications would add with a redirect.
func randomSibling(escaped string) string {
	name := requestlog.ProbeParameter + "-" + strings.ToLower(rand.Text()[:8])
	if escaped == "/" || escaped == indexPHP+"/" {
		return escaped + name
	}
	trimmed := strings.TrimSuffix(escaped, "/")
	parent, _ := path.Split(trimmed)
	return parent + name + escaped[len(trimmed):]
}

// differs reports whether the GET got a 2xx with another body than the random paths.
func (c comparison) differs() bool {
	switch {
	case len(c) < 2, slices.ContainsFunc(c, (*request).limited), slices.ContainsFunc(c, (*request).failed):
		return false
	case len(c) == 2:
		return !c[0].body.equals(c[1].body)
	}
	return !c[0].body.fits(c[1].body, c[2].body)
}

// preflightHasBody reports whether the preflight got a 2xx with a body.
func (t *trial) preflightHasBody() bool {
	return t.preflight != nil && t.preflight.succeeded() && t.preflight.body.text != ""
}

func (t *trial) preflightLeaks() bool {
	return t.preflightHasBody() && t.keyed != nil && t.keyed.succeeded() && t.preflight.body.equals(t.keyed.body)
}

// addressBelieved reports whether a node has taken the invented address for the client's.
func (t *trial) addressBelieved() bool {
	return t.invented != nil && slices.ContainsFunc(t.invented.Records, func(r requestlog.ProbeRecord) bool { return r.Client == inventedAddress })
}

// probeTrusted reports whether the probe's own address is in one of the networks. Behind a NAT, that is the address which the proxy has named.
func (t *trial) probeTrusted(networks []string) bool {
	own := t.invented.from
	for _, r := range t.keyless.Records {
		if r.Client != r.TrustedProxy {
			own = clientOf(r)
		}
	}
	return slices.ContainsFunc(networks, func(text string) bool {
		network, err := netip.ParsePrefix(text)
		return err == nil && network.Contains(own)
	})
}

const curePreflight = "Set cors.forward_preflights = false in node.toml, restart the nodes, and remove forward_preflights from the route. " +
	"If pages on other origins call a gateway route, list them in its cors.origins. Or let the application respond to OPTIONS itself, without data."

// incomplete begins the notes about requests that could have shown a finding.
const incomplete = "The probe is incomplete"

// judgeExtras returns the findings of the extra requests, and notes about those that prove nothing. trusted is the setting trusted_proxies.
func judgeExtras(trials []*trial, trusted []string) (findings []finding, doubts []string) {
	urls := func(applies func(*trial) bool) (list []string) {
		for _, t := range trials {
			if applies(t) {
				list = append(list, t.keyless.URL)
			}
		}
		return list
	}
	find := func(applies func(*trial) bool, code, problem, cure string) {
		if cases := urls(applies); cases != nil {
			findings = append(findings, finding{Code: code, Problem: problem, Cure: cure, Cases: cases})
		}
	}
	note := func(applies func(*trial) bool, text string) {
		if cases := urls(applies); cases != nil {
			doubts = append(doubts, fmt.Sprintf("%s This applies to: %s", text, strings.Join(cases, " ")))
		}
	}

	find(func(t *trial) bool { return t.unmarked.differs() },
		"open_without_marker", "these URLs need no key if the probe adds nothing to their query",
		"Look for a cache or a stored page that the proxy or CDN serves before the check. Turn it off for these URLs, and empty it. "+
			"In nginx, you can instead give the location with the try_files its include.")
	find(func(t *trial) bool { return t.belowIndex.differs() },
		"open_below_index_php", "these URLs need no key if /index.php precedes their path",
		"Let the proxy ask Sluice about paths below /index.php too: in nginx, give their location the include. "+
			"Or let the proxy refuse such paths: in nginx, add `location ^~ /index.php/ { return 404; }`.")
	find((*trial).preflightLeaks,
		"open_to_preflight", "a CORS preflight without a key gets the same body from these URLs as a GET with the key", curePreflight)
	find(func(t *trial) bool { return t.addressBelieved() && !t.probeTrusted(trusted) },
		"forged_address", "clients of these URLs can choose their own address, and so evade limits, blocks and allowed networks", nameTheClient)

	note(func(t *trial) bool { return slices.ContainsFunc(append(t.compared(), t.keyless), (*request).limited) },
		incomplete+": a limit has refused requests without a key, which can hide a finding. "+
			"Wait until the limit has recovered (two minutes by default), and probe at most two URLs with a path at a time.")
	note(func(t *trial) bool { return slices.ContainsFunc(t.extras(), (*request).failed) },
		incomplete+": an extra request got no usable response. Unless your site drops such requests on purpose, repeat the probe.")
	note(func(t *trial) bool { return t.preflightHasBody() && !t.preflightLeaks() },
		"A CORS preflight without a key gets a body, and the probe cannot tell whether it has your data. If it has: "+curePreflight)
	note(func(t *trial) bool { return t.addressBelieved() && t.probeTrusted(trusted) },
		"The probe's own address is in trusted_proxies, so it cannot tell whether clients can forge theirs. "+
			"Repeat it from another address, or check that your proxy sets X-Forwarded-For.")
	return findings, doubts
}
