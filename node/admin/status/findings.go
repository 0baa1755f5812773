package status

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"sluice/authapi"
	"sluice/node/acme"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/node/settings"
	"sluice/raftfsm/state"
)

// This file asks each member for what is wrong around it, although the member itself is ready.

const (
	pathFindings = "/v1/findings"
	// These bounds keep a reply below maxFindingsReply.
	maxFailingUpstreams = 32
	maxUpstreamText     = 300
	maxFindingsReply    = 512 << 10
)

// findings is what one member reports. Keys are on the wire between versions: never reuse a number, such as 3 to 5, 21 and 22.
type findings struct {
	Upstreams []failingUpstream `cbor:"1,keyasint,omitempty"`
	// Hidden has the sections of the member's configuration that were edited in vain, because live settings replace them.
	Hidden []string `cbor:"2,keyasint,omitempty"`
	// Warnings has the subjects of the warnings about traffic, by code.
	Warnings map[string][]string `cbor:"6,keyasint,omitempty"`
	// Outages has problems with the codes in problem.Outages, or with those of a later release.
	Outages problem.List `cbor:"20,keyasint,omitempty"`
	// Mail is nil if the member sends no mail.
	Mail *mailFindings `cbor:"30,keyasint,omitempty"`
	// Domains is empty without [http.acme].
	Domains []adminapi.Domain `cbor:"90,keyasint,omitempty"`
	// DefaultCosts has the routes that have recently read costs from responses.
	DefaultCosts []routeDefaults `cbor:"41,keyasint,omitempty"`
	// SettingsDigest and SectionDigests are the results of settings.Live.Digests.
	SettingsDigest string            `cbor:"50,keyasint,omitempty"`
	SectionDigests map[string]string `cbor:"51,keyasint,omitempty"`
	// AccessDigests is the result of settings.Live.AccessDigests.
	AccessDigests map[string]string `cbor:"52,keyasint,omitempty"`
	// Issuers has all other issuers.
	Issuers []issuerKeys `cbor:"60,keyasint,omitempty"`
}

// failingUpstream has the fields of an authapi.UpstreamCount that the status needs.
type failingUpstream struct {
	Route   string `cbor:"1,keyasint"`
	URL     string `cbor:"2,keyasint"`
	Failure string `cbor:"3,keyasint"`
	Silent  bool   `cbor:"4,keyasint"`
}

// Inspector reports this node's findings to its peers, and asks them for theirs. A node without an admin listener needs one too.
type Inspector struct {
	network    *peer.Network
	membership *membership.Membership
	settings   *settings.Live
	domains    *acme.Service
	api        func() *authapi.Server
	outages    func() problem.List
	callers    func() *adminapi.CallerCounts
}

// NewInspector returns an Inspector. api returns nil while the node starts, and until then outages is not called.
func NewInspector(network *peer.Network, members *membership.Membership, live *settings.Live, domains *acme.Service,
	api func() *authapi.Server, outages func() problem.List, callers func() *adminapi.CallerCounts,
) *Inspector {
	return &Inspector{network: network, membership: members, settings: live, domains: domains, api: api, outages: outages, callers: callers}
}

// Register adds the call for findings to the server for peers.
func (a *Inspector) Register(s *peer.Server) {
	peer.Handle(s, pathFindings, peer.Members, peer.MaxSmallBody, a.serveFindings)
}

func (a *Inspector) serveFindings(context.Context, string, struct{}) (findings, error) {
	api := a.api()
	if api == nil {
		return findings{}, state.ErrUnavailable
	}
	found := findings{Hidden: a.settings.HiddenSections(), Outages: a.outages()}
	found.setWarnings(api)
	found.Mail, found.Domains = a.mailFindings(), a.domains.Status()
	found.Issuers = issuerFindings(api.Credentials.Issuers().Counts())
	found.DefaultCosts = defaultCostFindings(api.Gateway.DefaultCosts())
	found.SettingsDigest, found.SectionDigests = a.settings.Digests()
	// A build between two releases has the version of the first, but may list the sections in another way.
	found.SettingsDigest += fmt.Sprint(" at level ", state.Level)
	found.AccessDigests = a.settings.AccessDigests()
	for _, u := range api.Gateway.Upstreams() {
		if u.Failure != "" && len(found.Upstreams) < maxFailingUpstreams {
			found.Upstreams = append(found.Upstreams, failingUpstream{
				Route: logging.Clip(u.Route, maxUpstreamText), URL: logging.Clip(u.URL, maxUpstreamText), Failure: u.Failure, Silent: u.Silent,
			})
		}
	}
	return found, nil
}

// addFindings asks the members that answer for their findings, and adds the warnings.
func (a *Inspector) addFindings(ctx context.Context, v survey, members []datadir.Member) {
	answering := slices.DeleteFunc(slices.Clone(members), func(m datadir.Member) bool { return v.seen[m.ID].Err != nil })
	answered := map[string]bool{}
	for _, reply := range peer.AskAll(ctx, a.network.Client(), answering, pathFindings, struct{}{}, maxFindingsReply, a.serveFindings) {
		if seen, member := v.seen[reply.Node]; member && reply.Err == nil {
			seen.found = reply.Value
			v.seen[reply.Node], answered[reply.Node] = seen, true
		}
	}
	// One client's requests can make a sound application answer with errors, so these leave the exit code alone.
	v.Warnings = append(v.Warnings, v.upstreamLines(false)...)
	v.Warnings = append(v.Warnings, v.hiddenSections()...)
	v.Warnings = append(v.Warnings, v.trafficWarnings()...) // a stranger can cause some of these
	v.Warnings = append(v.Warnings, v.issuerWarnings()...)
	v.Warnings = append(v.Warnings, v.defaultCosts()...) // a customer can cause these
	v.Warnings = append(v.Warnings, v.mailWarnings(answered)...)
	v.Warnings = append(v.Warnings, v.differingValues()...) // a rolling restart with new files causes these
	v.addDomains(answered)
	v.addOutages()
	v.Callers = a.callers()
}

func (v survey) silentUpstreams() (causes []cause) {
	for _, text := range v.upstreamLines(true) {
		causes = append(causes, cause{
			text:   text,
			advice: advice(`start your application, or give the route an upstream that every node can reach ("An upstream fails" in docs/operate/runbook.md)`),
		})
	}
	return causes
}

// upstreamLines returns a line for each upstream that is silent, or for each that answers with errors.
func (v survey) upstreamLines(silent bool) (lines []string) {
	nodes, routes, failure := map[string][]string{}, map[string][]string{}, map[string]string{}
	for _, n := range v.Nodes {
		for _, u := range v.seen[n.ID].found.Upstreams {
			if u.Silent == silent {
				nodes[u.URL] = append(nodes[u.URL], nameOf(&n))
				routes[u.URL] = append(routes[u.URL], u.Route)
				failure[u.URL] = u.Failure
			}
		}
	}
	for _, url := range slices.Sorted(maps.Keys(nodes)) {
		lines = append(lines, fmt.Sprintf("the upstream %s (route %s) keeps failing on %s: %s",
			url, distinctNames(routes[url]), distinctNames(nodes[url]), failure[url]))
	}
	return lines
}

// hiddenSections returns one warning for all nodes whose files have the same hidden sections.
func (v survey) hiddenSections() (warnings []string) {
	nodes := map[string][]string{}
	for _, n := range v.Nodes {
		if sections := strings.Join(v.seen[n.ID].found.Hidden, ", "); sections != "" {
			nodes[sections] = append(nodes[sections], nameOf(&n))
		}
	}
	for _, sections := range slices.Sorted(maps.Keys(nodes)) {
		warnings = append(warnings, fmt.Sprintf("live settings override %s in the configuration of %s. Make changes with `sluice settings apply`. "+
			"This warning ends when the configuration has the live values, or none", sections, distinctNames(nodes[sections])))
	}
	return warnings
}

func distinctNames(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}
