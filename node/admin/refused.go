package admin

import (
	"context"
	"encoding/json"
	"sync"

	"sluice/authapi"
	"sluice/node/peer"
	"sluice/node/settings"
)

// refused asks all members for refused requests with an id. What a member that does not answer remembers is missing.
func (a *Server) refused(ctx context.Context, id string) []authapi.AuditEntry {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	members := a.membership.Members()
	replies := make([]settings.ExplainReply, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			req := settings.ExplainRequest{RequestID: id}
			var err error
			if m.ID == a.self {
				replies[i], err = a.settings.Explain(req)
			} else {
				replies[i], err = settings.CallExplain(ctx, a.network.Client(), m.ID, req)
			}
			if err != nil {
				a.log.Warn("refused requests of a node are not known", "component", "admin", "peer", m.ID, "error", err)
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
