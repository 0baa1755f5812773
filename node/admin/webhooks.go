package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/membership"
)

// dropShown is how long the status warns about events that a webhook has missed.
const dropShown = 24 * time.Hour

func (a *Server) listWebhooks(r *http.Request) (page operator.Page[adminapi.Webhook], err error) {
	page.Data, err = a.webhooks.List(r.Context())
	return page, err
}

func (a *Server) testWebhooks(r *http.Request, in adminapi.WebhookTest) (page operator.Page[adminapi.WebhookTested], err error) {
	if err := adminhttp.RefuseEmpty(r, "webhook"); err != nil {
		return page, err
	}
	page.Data, err = a.webhooks.Test(r.Context(), in.Webhook)
	return page, err
}

func (a *Server) skipWebhookEvent(r *http.Request, in adminapi.WebhookSkip) (adminapi.WebhookSkipped, error) {
	if in.Webhook == "" || in.EventID == "" {
		return adminapi.WebhookSkipped{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input",
			"webhook and event_id are required; `sluice webhook list` shows both")
	}
	skipped, err := a.webhooks.Skip(r.Context(), in.Webhook, in.EventID)
	if err != nil {
		return adminapi.WebhookSkipped{}, err
	}
	by := adminhttp.Operator(r)
	e := membership.OperatorEvent("webhook.event_skipped", in.Webhook, a.clock(), "event_id", skipped.ID, "event", skipped.Event)
	e.SubjectType, e.ActorID, e.IP, e.UserAgent = "webhook", by.Name, by.Address, web.Printable(by.UserAgent)
	a.membership.Record(r.Context(), e)
	return adminapi.WebhookSkipped{Webhook: in.Webhook, EventID: skipped.ID, Event: skipped.Event}, nil
}

func (a *Server) addWebhooks(ctx context.Context, s *adminapi.ClusterStatus) (err error) {
	s.Webhooks, err = a.webhooks.List(ctx)
	for _, w := range s.Webhooks {
		if w.DroppedAt == nil {
			continue
		}
		if at, _ := web.ParseTime(*w.DroppedAt); a.clock().Sub(time.UnixMilli(at)) < dropShown {
			s.Warnings = append(s.Warnings, fmt.Sprintf("webhook %s has missed %d events, because its queue was full, last at %s: the audit log has them", webhookTitle(&w), w.Dropped, *w.DroppedAt))
		}
	}
	return err
}

func webhookTitle(w *adminapi.Webhook) string {
	if w.URL == "" {
		return w.Name
	}
	return w.Name + " (" + w.URL + ")"
}

func (v survey) failingWebhooks() (causes []cause) {
	for _, w := range v.Webhooks {
		if w.Problem == "" {
			continue
		}
		c := cause{text: fmt.Sprintf("webhook %s: %s; pending events: %d", webhookTitle(&w), w.Problem, w.Pending)}
		if w.Pending > 0 {
			c.advice = advice("webhook %s: check its receiver, and its entry on every node, with `sluice webhook test %[1]s`; delivery resumes automatically (docs/operate/runbook.md)", w.Name)
		}
		causes = append(causes, c)
	}
	return causes
}
