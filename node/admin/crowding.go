package admin

import (
	"net/http"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
)

func (a *Server) freeLimits(r *http.Request, in adminapi.FreeCustomer) (adminapi.FreedCustomer, error) {
	return a.cfg.Crowding.Free(r.Context(), adminhttp.Operator(r), in.Subject)
}

// noteNoBucket marks a rate as refusing if a node has just found no room for its bucket, and still lacks the bucket.
func noteNoBucket(p *adminapi.PolicyExplained, now time.Time) {
	for _, n := range p.Nodes {
		if r := n.LastRefusal; r != nil && r.Reason == explain.NoRoom && now.Sub(r.At) < noRoomShown && !n.Known && p.Rate.Refusing == "" {
			p.Rate.Refusing, p.Rate.Detail, p.NextPass = r.Reason, r.Detail, nil
		}
	}
}
