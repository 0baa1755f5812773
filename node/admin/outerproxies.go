package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"sluice/authapi/explain"
	refused "sluice/authapi/refusal"
	"sluice/node/datadir"
	"sluice/node/peer"
)

// This file tells operators of a proxy that seems to be missing in trusted_proxies, although a trusted one follows it.

// outerProxyText describes addresses that look like such a proxy. A CDN has many, so it names only the first ones.
func outerProxyText(addresses []string) string {
	const mostNamed = 3
	addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	who := strings.Join(addresses[:min(len(addresses), mostNamed)], ", ")
	if len(addresses) > mostNamed {
		who += fmt.Sprintf(" and %d more", len(addresses)-mostNamed)
	}
	return "many clients came through " + who + " in the last ten minutes, and they share the limits of such an address. " +
		"If that is your proxy or CDN, add its networks to trusted_proxies"
}

// outerProxies returns one warning for all such addresses.
func (v survey) outerProxies() []string {
	var addresses []string
	for _, n := range v.Nodes {
		addresses = append(addresses, v.seen[n.ID].found.OuterProxies...)
	}
	if addresses == nil {
		return nil
	}
	return []string{outerProxyText(addresses)}
}

// noteOuterProxy adds a note to an answer that such a proxy may explain. Only operators may get it.
func (a *Inquiry) noteOuterProxy(ctx context.Context, answer *explain.Answer) {
	ofAddress := answer.Subject.Kind == "address"
	if !ofAddress && len(answer.Refusals) == 0 {
		return
	}
	names := a.membership.NodeNames()
	answering := slices.DeleteFunc(slices.Clone(a.membership.Members()), func(m datadir.Member) bool {
		return slices.Contains(answer.MissingNodes, cmp.Or(names[m.ID], m.ID)) // the operator would wait for it again
	})
	var addresses []string
	for _, reply := range peer.AskAll(ctx, a.network.Client(), answering, pathFindings, struct{}{}, maxFindingsReply, a.serveFindings) {
		addresses = append(addresses, reply.Value.OuterProxies...)
	}
	// An address without refusals may be a client behind the proxy, whose refusals are kept under the proxy's address.
	if len(answer.Refusals) > 0 {
		addresses = slices.DeleteFunc(addresses, func(address string) bool {
			return !slices.ContainsFunc(answer.Refusals, func(r refused.Refusal) bool { return r.Address == address })
		})
	}
	if len(addresses) == 0 {
		return
	}
	if answer.Subject.Note != "" {
		answer.Subject.Note += "; "
	}
	answer.Subject.Note += outerProxyText(addresses)
}

func addressTexts(addresses []netip.Addr) (texts []string) {
	for _, addr := range addresses {
		texts = append(texts, addr.String())
	}
	return texts
}
