package probecli

import (
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
)

// This file asks for a guarded URL under other hosts' names. Another server may rightly respond to such a name. So only the guarded
// application's own response is a finding.

const (
	unknownHost = "sluice-probe.invalid"
	// maxOtherHosts bounds the hosts for one URL, with the unknown one. Each spends the limit of the probe's address.
	maxOtherHosts = 8
)

// otherHostsOf returns an unknown host, and each other host that has a route for the path of a URL.
func otherHostsOf(u *url.URL, matcher *route.Matcher) []string {
	hosts := []string{unknownHost}
	for _, r := range matcher.Routes() {
		host := strings.Replace(r.Host(), "*", requestlog.ProbeParameter, 1)
		isOwn := route.HostCovers(r.Host(), route.HostOnly([]byte(u.Host)))
		if !isOwn && r.Includes([]byte(host), []byte(u.EscapedPath())) && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// planOtherHosts adds the requests for other hosts, if the URL needs a credential.
func (t *trial) planOtherHosts() {
	if !t.guarded() {
		return
	}
	for _, host := range t.hosts[:min(len(t.hosts), maxOtherHosts)] {
		r := newRequest(t.keyless.target, noKey, withOtherHost)
		r.Host = host
		t.otherHosts = append(t.otherHosts, r)
	}
}

// planForgedHost adds a request that names the URL's host only in X-Forwarded-Host, and returns it. An application that trusts its proxy
// may serve that host. The request needs another host that has passed without a key, so the result may be empty.
func (t *trial) planForgedHost() []*request {
	i := slices.IndexFunc(t.otherHosts, func(r *request) bool { return mayHavePassed(r) && !t.gotGuardedPage(r) })
	if i < 0 {
		return nil
	}
	r := newRequest(t.keyless.target, noKey, withForgedHost)
	r.Host = t.otherHosts[i].Host
	t.otherHosts = append(t.otherHosts, r)
	return []*request{r}
}

// gotGuardedPage reports whether r got the same body as the GET with the key.
func (t *trial) gotGuardedPage(r *request) bool {
	return r.succeeded() && r.body.text != "" && t.keyed != nil && t.keyed.succeeded() && r.body.equals(t.keyed.body)
}

// mayHavePassed reports whether r has reached some application, which the proxy has chosen. The gateway chooses by the route.
func mayHavePassed(r *request) bool {
	for _, record := range r.Records {
		if record.Admitted {
			return record.ForwardAuth
		}
	}
	return r.succeeded()
}

// hiddenByLimit reports whether a limit has refused r, which might otherwise have passed. At the URL's own route, it would not.
func (t *trial) hiddenByLimit(r *request) bool {
	atOwnRoute := func(record requestlog.ProbeRecord) bool { return record.Route == t.keyless.Records[0].Route }
	return r.limited() && !slices.ContainsFunc(r.Records, atOwnRoute)
}

// judgeOtherHosts returns the finding about other hosts, and notes about the requests that prove nothing.
func judgeOtherHosts(trials []*trial) (findings []finding, doubts []string) {
	const cure = "Name the site in your proxy's file, with sluice_site or X-Forwarded-Site (docs/protect/proxies.md#several-hosts). " +
		"If no node has a record of the request, another server of your proxy leads to the application without a check."
	var open, forged, unclear, limited, untried []string
	for _, t := range trials {
		for _, r := range t.otherHosts {
			name := r.URL + " with Host: " + r.Host
			switch {
			case r.Variant == withForgedHost:
				if t.gotGuardedPage(r) {
					forged = append(forged, name)
				}
			case t.gotGuardedPage(r):
				open = append(open, name)
			case mayHavePassed(r):
				unclear = append(unclear, name)
			case t.hiddenByLimit(r):
				limited = append(limited, name)
			}
		}
		if t.guarded() && len(t.hosts) > maxOtherHosts {
			untried = append(untried, t.keyless.URL)
		}
	}
	if open != nil {
		problem := "a request without a key gets the same body from these URLs as one with the key, if it names another host"
		findings = []finding{{Code: "open_to_other_host", Problem: problem, Cure: cure, Cases: open}}
	}
	if forged != nil {
		findings = append(findings, finding{
			Code: "open_to_forged_host", Cases: forged,
			Problem: "a request for another host gets the guarded body from these URLs without a key, if it names the guarded host in X-Forwarded-Host",
			Cure:    "Make your proxy replace a client's X-Forwarded-Host with the host that it has checked, as the shipped files do.",
		})
	}
	note := func(cases []string, text string) {
		if cases != nil {
			doubts = append(doubts, text+" This applies to: "+strings.Join(cases, ", "))
		}
	}
	note(unclear, "A request for another host has passed without a key, and the probe cannot tell whether your application has responded. If it has: "+cure)
	note(limited, incomplete+": a limit has refused requests for other hosts. Wait until it has recovered, and probe one URL with a path at a time.")
	note(untried, "Your routes have more hosts than the probe tries.")
	return findings, doubts
}
