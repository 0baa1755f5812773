package status

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"sluice/authapi"
	refused "sluice/authapi/edge/refusal"
	"sluice/authapi/operator/explain"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

func (f *findings) setWarnings(api *authapi.Server) {
	f.Warnings = map[string][]string{}
	for _, kind := range warning.Kinds {
		for _, subject := range api.Warnings.Subjects(kind) {
			if kind.Status != "" {
				f.Warnings[kind.Code] = append(f.Warnings[kind.Code], logging.Clip(api.Warnings.Described(kind, subject), maxUpstreamText))
			}
		}
	}
}

// trafficWarnings returns one text for each kind of warning that members report.
func (v survey) trafficWarnings() (texts []string) {
	for _, kind := range warning.Kinds {
		var nodes, subjects []string
		for _, n := range v.Nodes {
			if found := v.seen[n.ID].found.Warnings[kind.Code]; found != nil {
				nodes, subjects = append(nodes, nameOf(&n)), append(subjects, found...)
			}
		}
		if nodes != nil && kind.Status != "" {
			texts = append(texts, warningText(kind, nodes, subjects))
		}
	}
	return texts
}

func warningText(kind *warning.Kind, nodes, subjects []string) string {
	named := web.NameSome(slices.Compact(slices.Sorted(slices.Values(subjects))), cmp.Or(kind.Named, 32))
	return strings.NewReplacer("{nodes}", distinctNames(nodes), "{subjects}", named, "{cure}", kind.Cure).Replace(kind.Status)
}

// NoteProxies adds a note to an answer that an untrusted proxy may explain. Only operators may get it.
func (a *Inspector) NoteProxies(ctx context.Context, answer *explain.Answer) {
	ofAddress := answer.Subject.Kind == "address"
	if !ofAddress && len(answer.Refusals) == 0 {
		return
	}
	names := a.membership.NodeNames()
	answering := slices.DeleteFunc(slices.Clone(a.membership.Members()), func(m datadir.Member) bool {
		return slices.Contains(answer.MissingNodes, cmp.Or(names[m.ID], m.ID)) // the operator would wait for it again
	})
	replies := peer.AskAll(ctx, a.network.Client(), answering, pathFindings, struct{}{}, maxFindingsReply, a.serveFindings)
	for _, kind := range []*warning.Kind{warning.UntrustedBalancer, warning.OuterProxy, warning.WrongHeader} {
		var addresses []string
		for _, reply := range replies {
			addresses = append(addresses, reply.Value.Warnings[kind.Code]...)
		}
		// An address without refusals may be a client behind the proxy, whose refusals are kept under the proxy's address.
		addresses = slices.DeleteFunc(addresses, func(address string) bool {
			return len(answer.Refusals) > 0 && !slices.ContainsFunc(answer.Refusals, func(r refused.Refusal) bool { return r.Address == address })
		})
		if len(addresses) > 0 {
			answer.Subject.Note = strings.TrimPrefix(answer.Subject.Note+"; "+warningText(kind, nil, addresses), "; ")
		}
	}
}
