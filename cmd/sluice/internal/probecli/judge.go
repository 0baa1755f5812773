package probecli

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// finding is one kind of problem, with all its cases.
type finding struct {
	Code    string   `json:"code"` // stable
	Problem string   `json:"problem"`
	Cure    string   `json:"cure"`
	Cases   []string `json:"cases"`
}

// rule finds one kind of problem in a request.
type rule struct {
	code, problem, cure string
	// find returns what is wrong with r, or "". complete means that r has the records of all nodes.
	find func(r *request, complete bool) string
}

const (
	askStatus     = "Do what `sluice cluster status` says, and repeat the probe."
	nameTheClient = "Each proxy must add its client's address to the header that forwarded_header names. " +
		"In nginx, write `proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;` beside the location's other headers."
)

// rules are in the order of the report, the gravest first.
var rules = []rule{
	{
		"path_lost", "the checks of these requests have reached a node without their path, so no route applies",
		"Send the proxy's checks straight to the nodes, because a load balancer removes the path. " +
			"If they pass no balancer, the proxy must name the path in X-Forwarded-Uri.",
		findLostPath,
	},
	{
		"unchecked", "no node has checked these requests",
		"If the proxy's checks go through a load balancer, send them straight to the nodes. Otherwise, use the proxy files of this release. " +
			"In nginx, give the location its include, and look for a rewrite or return in the server. " +
			"In Caddy, look for a handle or route that runs before the check. " +
			"If the site only redirects, probe the URL that it redirects to. The proxy must pass the query on, and ask this cluster.",
		findUnchecked,
	},
	{
		"refusal_ignored", "these requests have succeeded although no node admitted them",
		"Use the proxy files of this release. Look for an error_page in nginx, or a handle_errors in Caddy, that leads to the application " +
			"or changes the status.",
		findIgnoredRefusal,
	},
	{
		"other_path", "a node has checked another path than the client sent, so the rules of another route may apply",
		"Run the check before any rewrite or try_files, and give it the client's own URI in the header that its endpoint reads.",
		findOtherPath,
	},
	{
		"counted_twice", "these requests were counted more than once, so callers reach their limits early",
		"Let the proxy ask once for each request, also after an internal redirect. Do not use forward auth in front of the gateway. " +
			"A proxy also asks again if a node is slow, so repeat the probe to be sure.",
		findCountedTwice,
	},
	{
		"untrusted_proxy", "a proxy is not trusted, so its checks are refused, or all its clients share the limits of its address",
		"If the proxy is yours, add its address to trusted_proxies on every node, and restart the nodes. " + nameTheClient,
		findUntrustedProxy,
	},
	{
		"site_down", "the site has failed before any node saw these requests, so the probe cannot tell",
		"Read the proxy's error log. The proxy must reach a node at the address and with the protocol of http.listen, " +
			"and your application must run. Then repeat the probe.",
		findSiteDown,
	},
	{
		"no_response", "these requests got no response, so the probe cannot tell",
		"Check the URL, and that the site runs. If its certificate is from your own authority, add --ca-file.",
		findNoResponse,
	},
}

// judge compares the responses with the nodes' records. It reads nothing but its arguments.
func judge(requests []*request, gaps ...adminapi.ProbeGaps) []finding {
	aboutNodes := judgeNodes(gaps)
	var findings []finding
	for _, rule := range rules {
		var cases []string
		for _, r := range requests {
			if wrong := rule.find(r, len(aboutNodes) == 0); wrong != "" {
				cases = append(cases, r.name()+": "+wrong)
			}
		}
		if cases != nil {
			findings = append(findings, finding{Code: rule.code, Problem: rule.problem, Cure: rule.cure, Cases: cases})
		}
	}
	return slices.Concat(findings, judgeOutage(requests), aboutNodes)
}

// judgeOutage returns a finding if the nodes have seen requests, but decided none. A site that refuses everybody then proves nothing.
func judgeOutage(requests []*request) []finding {
	var nodes []string
	for _, r := range requests {
		for _, record := range r.Records {
			if decided(record) {
				return nil
			}
			nodes = append(nodes, record.Node)
		}
	}
	if nodes == nil {
		return nil
	}
	return []finding{{
		Code: "undecided", Problem: "these nodes could not decide any request, so the probe cannot tell",
		Cure: askStatus, Cases: slices.Compact(slices.Sorted(slices.Values(nodes))),
	}}
}

// judgeNodes returns the findings about nodes whose records may be missing. Each node is in the first finding that fits.
func judgeNodes(gaps []adminapi.ProbeGaps) (findings []finding) {
	var all adminapi.ProbeGaps
	for _, g := range gaps {
		all.MissingNodes = append(all.MissingNodes, g.MissingNodes...)
		all.IncompleteNodes = append(all.IncompleteNodes, g.IncompleteNodes...)
	}
	var named []string
	add := func(nodes []string, code, problem, cure string) {
		nodes = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(nodes))), func(name string) bool { return slices.Contains(named, name) })
		if len(nodes) > 0 {
			named = append(named, nodes...)
			findings = append(findings, finding{Code: code, Problem: problem + ", so the probe cannot tell what they have checked", Cure: cure, Cases: nodes})
		}
	}
	add(all.MissingNodes, "node_missing", "these nodes did not respond", askStatus)
	add(all.IncompleteNodes, "records_lost", "these nodes have not kept all records",
		"Repeat the probe in a minute. The nodes have restarted, or too many probes run at once.")
	return findings
}

func findLostPath(r *request, _ bool) string {
	if !r.pathLost || r.Status == 0 {
		return ""
	}
	return fmt.Sprintf("the site returned %d", r.Status)
}

func findUnchecked(r *request, complete bool) string {
	if !complete || r.pathLost || r.Status == 0 || len(r.Records) > 0 || upstreamFailed(r.Status) {
		return ""
	}
	// For "location /api/", nginx redirects /api by itself. The operator has not named this URL, and the path below it is tried too.
	if r.routePrefix && r.Status/100 == 3 && r.location == r.url.Path+"/" {
		return ""
	}
	return fmt.Sprintf("the site returned %d", r.Status)
}

func findSiteDown(r *request, complete bool) string {
	if !complete || len(r.Records) > 0 || !upstreamFailed(r.Status) {
		return ""
	}
	return fmt.Sprintf("the site returned %d", r.Status)
}

// upstreamFailed reports whether proxies send this status if they get no response. That may be from a node or from the application.
func upstreamFailed(status int) bool {
	return status == http.StatusBadGateway || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// findIgnoredRefusal accepts a redirect after a refusal, because many sites send such clients to their login page.
func findIgnoredRefusal(r *request, complete bool) string {
	if !r.succeeded() || slices.ContainsFunc(r.Records, func(record requestlog.ProbeRecord) bool { return record.Admitted }) {
		return ""
	}
	for _, record := range r.Records {
		if complete || decided(record) { // otherwise, the proxy may have gone on to a node whose record is missing
			return fmt.Sprintf("the site returned %d, but %s", r.Status, outcome(record))
		}
	}
	return ""
}

func findOtherPath(r *request, _ bool) string {
	sent := unescaped(requestlog.RecordedPath(r.url.EscapedPath()))
	for _, record := range r.Records {
		checked := unescaped(record.Path)
		switch {
		case !record.ForwardAuth: // the gateway gives the application exactly the path that it has checked
		case checked == sent, r.pathLost:
		case checked == "":
			// A node reads no description from a proxy that it does not trust, nor if it refuses the check beforehand.
			if record.UntrustedProxy == "" && decided(record) && record.Code != "address_blocked" {
				return "the check at " + record.Node + " named no path"
			}
		default:
			return record.Node + " checked " + shell.Word(record.Path)
		}
	}
	return ""
}

func findCountedTwice(r *request, _ bool) string {
	var nodes []string
	for _, record := range r.Records {
		if decided(record) {
			nodes = append(nodes, record.Node)
		}
	}
	if len(nodes) < 2 {
		return ""
	}
	return fmt.Sprintf("counted %d times, by %s", len(nodes), strings.Join(nodes, ", "))
}

func findUntrustedProxy(r *request, _ bool) string {
	for _, record := range r.Records {
		if record.UntrustedProxy != "" {
			return record.Node + " does not trust " + record.UntrustedProxy
		}
		// A proxy that sends no forwarding header looks like a client to the node. Other addresses than loopback may be those of a NAT.
		client := clientOf(record)
		if record.TrustedProxy == "" && client.IsLoopback() && client != r.from {
			return fmt.Sprintf("%s does not trust %s, which names no client", record.Node, client)
		}
	}
	return ""
}

func findNoResponse(r *request, _ bool) string { return r.Error }

// decided reports whether a node has admitted or refused a request. Otherwise it has spent nothing, and the proxy may ask another node.
func decided(r requestlog.ProbeRecord) bool {
	return r.Admitted || !slices.Contains([]int{http.StatusMisdirectedRequest, http.StatusServiceUnavailable}, r.Status)
}

// clientOf returns the zero address if the record names no client.
func clientOf(r requestlog.ProbeRecord) netip.Addr {
	client, _ := netip.ParseAddr(r.Client)
	return client
}

// unescaped decodes a path, because a proxy may spell its escapes differently.
func unescaped(path string) string {
	if plain, err := url.PathUnescape(path); err == nil {
		return plain
	}
	return path
}

// seenAddresses returns the addresses for which the requests have counted. Only the operator can tell whether one is a balancer's,
// because a NAT changes the address too.
func seenAddresses(requests []*request) (list []string) {
	for _, r := range requests {
		for _, record := range r.Records {
			if client := clientOf(record); client.IsValid() {
				list = append(list, client.String())
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// notes says what the probe has not seen, or cannot judge.
func notes(requests []*request) (list []string) {
	var keySent, keyDecided, keyAdmitted bool
	for _, r := range requests {
		if r.Key == givenKey {
			keySent, keyDecided = true, keyDecided || slices.ContainsFunc(r.Records, decided)
		}
		keyAdmitted = keyAdmitted || slices.ContainsFunc(r.Records, func(record requestlog.ProbeRecord) bool { return record.Admitted && record.KeyID != "" })
	}
	switch {
	case !keySent:
		list = append(list, "Add --key to test what happens after a node has admitted a key, and whether a preflight gets the same response.")
	case !keyDecided:
		list = append(list, "No node has checked the key, so the probe has not tested what happens after that.")
	case !keyAdmitted:
		list = append(list, "No node has admitted the key, so the probe has not tested what happens after that. Give a valid key that these routes accept.")
	}
	if seen := seenAddresses(requests); seen != nil {
		list = append(list, "The nodes have taken "+strings.Join(seen, " and ")+" for the probe's address. "+
			"If that is the address of a balancer or proxy, all its clients share it, also for allowed_networks.")
	}
	return append(list,
		"The probe cannot see forged identity headers, outages of Sluice, or ways to the application that bypass the proxy. "+
			"Nor does it try other paths, methods, cookies or browsers, and it finds a cache only if that has the page already.")
}
