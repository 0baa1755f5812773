package admin

import (
	"cmp"
	"context"
	"slices"

	"sluice/node/cluster/peer"
)

const pathRefusing = "/v1/refusing"

// refusingReply reports whether a member refuses every credential. Keys are on the wire between versions: never reuse a number.
type refusingReply struct {
	Refuses bool `cbor:"1,keyasint,omitempty"`
}

func (a *Inquiry) serveRefusing(context.Context, string, struct{}) (refusingReply, error) {
	return refusingReply{Refuses: a.refuses()}, nil
}

// Refusing implements [sluice/authapi/operator/explain.Nodes].
func (a *Inquiry) Refusing(ctx context.Context) (refusing []string) {
	names := a.membership.NodeNames()
	for _, reply := range peer.AskAll(ctx, a.network.Client(), a.membership.Members(), pathRefusing, struct{}{}, peer.MaxSmallBody, a.serveRefusing) {
		if reply.Value.Refuses {
			refusing = append(refusing, cmp.Or(names[reply.Node], reply.Node))
		}
	}
	slices.Sort(refusing)
	return refusing
}
