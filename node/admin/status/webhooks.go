package status

import (
	"context"
	"fmt"
	"time"

	"sluice/authapi/web"
	"sluice/node/adminapi"
)

// dropShown is how long the status warns about events that a webhook has missed.
const dropShown = 24 * time.Hour

func (a *Collector) addWebhooks(ctx context.Context, s *adminapi.ClusterStatus) (err error) {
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
		if w.Problem == adminapi.WebhookUnconfigured {
			c.advice = advice("webhook %s: put its entry back, or discard its events with `sluice webhook skip %[1]s all`", w.Name)
		} else if w.Pending > 0 {
			c.advice = advice("webhook %s: check its receiver, and its entry on every node, with `sluice webhook test %[1]s`; delivery resumes automatically (docs/operate/runbook.md)", w.Name)
		}
		causes = append(causes, c)
	}
	return causes
}
