package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"sluice/authapi"
	"sluice/authapi/operator"
	"sluice/node/peer"
	"sluice/node/settings"
)

// auditLog adds the refused requests that the nodes remember to the first page, if the query names a request.
func (a *Server) auditLog(r *http.Request) (operator.AuditPage, error) {
	query := r.URL.Query()
	page, err := a.api.AuditLog(query.Get)
	if id := query.Get("request_id"); err == nil && id != "" && query.Get("cursor") == "" {
		page.Data = append(a.refused(r.Context(), id), page.Data...)
	}
	return page, err
}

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
