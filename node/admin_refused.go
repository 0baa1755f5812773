package node

import (
	"context"
	"encoding/json"
	"sync"

	"sluice/authapi"
)

// refused asks all members for refused requests with an id. What a member that does not answer remembers is missing.
func (n *Node) refused(ctx context.Context, id string) []authapi.AuditEntry {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	members := n.members()
	replies := make([]explainReply, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			req := explainRequest{RequestID: id}
			var err error
			if m.ID == n.data.NodeID {
				replies[i], err = n.explainHere(req)
			} else {
				replies[i], err = n.rpc.explain(ctx, m.ID, req)
			}
			if err != nil {
				n.log.Warn("refused requests of a node are not known", "component", "admin", "peer", m.ID, "error", err)
			}
		})
	}
	wg.Wait()
	var list []authapi.AuditEntry
	for _, reply := range replies {
		for _, text := range reply.Refused {
			var entry authapi.AuditEntry
			if json.Unmarshal(text, &entry) == nil {
				list = append(list, entry)
			}
		}
	}
	return list
}
