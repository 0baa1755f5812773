package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/replica"
	"sluice/node/admin/adminhttp"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/settings"
	"sluice/raftfsm/state"
)

// downloadAuditTimeout bounds how long a download waits for its audit event.
const downloadAuditTimeout = 2 * time.Second

// auditDownload records that an operator takes a copy of the cluster's data. Call it before the first byte, because a part is a
// copy too. If the cluster cannot write, only the node's log has the event: a backup is needed most then.
func (a *Server) auditDownload(r *http.Request, event state.AuditEvent) {
	by := adminhttp.Operator(r)
	event.ActorID, event.IP = by.Name, by.Address
	log := a.cfg.Log.With("component", "admin", "event", event.Event, "operator", by.Name, "address", by.Address)
	log.Info("an operator downloads data")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), downloadAuditTimeout)
	defer cancel()
	if _, err := a.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.AppendAudit{Events: []state.AuditEvent{event}}); err != nil {
		log.Warn("an operator's act is not in the audit log", "error", err)
	}
}

// auditLog adds the refused requests that the nodes remember to the first page, if the query names a request.
func (a *Server) auditLog(r *http.Request) (operator.AuditPage, error) {
	query := r.URL.Query()
	page, err := a.cfg.API.Operator.AuditLog(query.Get)
	if id := query.Get("request_id"); err == nil && id != "" && query.Get("cursor") == "" {
		page.Data = append(a.refused(r.Context(), id), page.Data...)
	}
	return page, err
}

// refused asks all members for refused requests with an id. What a member that does not answer remembers is missing.
func (a *Server) refused(ctx context.Context, id string) []replica.AuditEntry {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	members := a.cfg.Membership.Members()
	replies := make([]settings.ExplainReply, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			req := settings.ExplainRequest{RequestID: id}
			var err error
			if m.ID == a.cfg.Self {
				replies[i], err = a.cfg.Settings.Explain(req)
			} else {
				replies[i], err = settings.CallExplain(ctx, a.cfg.Network.Client(), m.ID, req)
			}
			if err != nil {
				a.cfg.Log.Warn("refused requests of a node are not known", "component", "admin", "peer", m.ID, "error", err)
			}
		})
	}
	wg.Wait()
	var list []replica.AuditEntry
	for _, reply := range replies {
		for _, text := range reply.Refused {
			var entry replica.AuditEntry
			if json.Unmarshal(text, &entry) == nil {
				list = append(list, entry)
			}
		}
	}
	return list
}
