package admin

import (
	"context"
	"fmt"
	"net/http"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

func (a *Server) listWebhooks(r *http.Request) (page operator.Page[adminapi.Webhook], err error) {
	page.Data, err = a.cfg.Webhooks.List(r.Context())
	return page, err
}

func (a *Server) testWebhooks(r *http.Request, in adminapi.WebhookTest) (page operator.Page[adminapi.WebhookTested], err error) {
	if err := adminhttp.RefuseEmpty(r, "webhook"); err != nil {
		return page, err
	}
	page.Data, err = a.cfg.Webhooks.Test(r.Context(), in.Webhook)
	return page, err
}

func (a *Server) skipWebhookEvent(r *http.Request, in adminapi.WebhookSkip) (adminapi.WebhookSkipped, error) {
	if in.Webhook == "" || in.EventID == "" {
		return adminapi.WebhookSkipped{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input",
			"webhook and event_id are required; `sluice webhook list` shows both")
	}
	skipped, err := a.skipEvents(r.Context(), in)
	if err != nil {
		return adminapi.WebhookSkipped{}, err
	}
	by := adminhttp.Operator(r)
	e := membership.OperatorEvent("webhook.event_skipped", in.Webhook, a.cfg.Clock(), "event_id", skipped.ID, "event", skipped.Event)
	e.SubjectType, e.ActorID, e.IP, e.UserAgent = "webhook", by.Name, by.Address, web.Printable(by.UserAgent)
	a.cfg.Membership.Record(r.Context(), e)
	return adminapi.WebhookSkipped{Webhook: in.Webhook, EventID: skipped.ID, Event: skipped.Event}, nil
}

// skipEvents skips one event, or discards a whole queue. For a queue, the result only says how many events it had.
func (a *Server) skipEvents(ctx context.Context, in adminapi.WebhookSkip) (*state.AuditEvent, error) {
	if in.EventID != "all" {
		return a.cfg.Webhooks.Skip(ctx, in.Webhook, in.EventID)
	}
	count, err := a.cfg.Webhooks.Discard(ctx, in.Webhook)
	return &state.AuditEvent{ID: in.EventID, Event: fmt.Sprint(count, " events")}, err
}
