package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"sluice/authapi/traffic/requestlog"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

// This file announces a probe to all members, and collects its records. The command judges them.

const (
	pathBeginProbe = "/v1/probes/begin"
	pathEndProbe   = "/v1/probes/end"
	maxProbeReply  = 4 << 20
)

// probeReply is a member's reply to both calls. Keys are on the wire between versions: never reuse a number.
type probeReply struct {
	Complete bool                     `cbor:"1,keyasint"` // the member keeps all records of the probe
	Records  []requestlog.ProbeRecord `cbor:"2,keyasint,omitempty"`
}

func (a *Inquiry) serveBeginProbe(_ context.Context, _, id string) (probeReply, error) {
	api := a.api()
	if api == nil {
		return probeReply{}, state.ErrUnavailable
	}
	return probeReply{Complete: api.Edge.RequestLog().Probes.Begin(id)}, nil
}

func (a *Inquiry) serveEndProbe(_ context.Context, _, id string) (reply probeReply, err error) {
	api := a.api()
	if api == nil {
		return reply, state.ErrUnavailable
	}
	reply.Records, reply.Complete = api.Edge.RequestLog().Probes.End(id)
	return reply, nil
}

// askAboutProbe makes one of the two calls at all members. serve is the function that serves it.
func (a *Inquiry) askAboutProbe(ctx context.Context, path, id string, serve func(context.Context, string, string) (probeReply, error),
) (adminapi.ProbeEnded, error) {
	all := adminapi.ProbeEnded{
		Records:   []requestlog.ProbeRecord{},
		ProbeGaps: adminapi.ProbeGaps{MissingNodes: []string{}, OlderNodes: []string{}, IncompleteNodes: []string{}},
	}
	if !requestlog.ValidProbeID(id) {
		return all, invalidInput("id must be a random value of 16 to 64 letters and digits")
	}
	names := a.membership.NodeNames()
	for _, reply := range peer.AskAll(ctx, a.network.Client(), a.membership.Members(), path, id, maxProbeReply, serve) {
		name := cmp.Or(names[reply.Node], reply.Node)
		switch {
		case reply.Err != nil:
			all.MissingNodes = append(all.MissingNodes, name)
			continue
		case !reply.Value.Complete:
			all.IncompleteNodes = append(all.IncompleteNodes, name)
		}
		for _, r := range reply.Value.Records {
			r.Node = name
			all.Records = append(all.Records, r)
		}
	}
	slices.Sort(all.MissingNodes)
	slices.Sort(all.IncompleteNodes)
	return all, nil
}

func (a *Inquiry) beginProbe(r *http.Request, in adminapi.Probe) (adminapi.ProbeBegun, error) {
	all, err := a.askAboutProbe(r.Context(), pathBeginProbe, in.ID, a.serveBeginProbe)
	begun := adminapi.ProbeBegun{Routes: []adminapi.ProbeRoute{}, ProbeGaps: all.ProbeGaps}
	for _, route := range a.settings.InForce().Routes {
		begun.Routes = append(begun.Routes, adminapi.ProbeRoute{
			Name: cmp.Or(route.Name, route.Path), Host: route.Host, Path: route.Path, Exact: route.Exact, Template: route.IsTemplate(),
			Credentials: append([]string{}, route.Credentials...),
		})
	}
	if api := a.api(); api != nil {
		for _, network := range api.Acceptor.TrustedProxies() {
			begun.TrustedProxies = append(begun.TrustedProxies, network.String())
		}
	}
	return begun, err
}

func (a *Inquiry) endProbe(r *http.Request, in adminapi.Probe) (adminapi.ProbeEnded, error) {
	return a.askAboutProbe(r.Context(), pathEndProbe, in.ID, a.serveEndProbe)
}
