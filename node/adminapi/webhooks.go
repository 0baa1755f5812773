package adminapi

import "sluice/authapi/operator"

// The calls about webhooks. Their lists have one page.
var (
	ListWebhooks     = get[operator.Page[Webhook]]("/v1/webhooks", Read)
	TestWebhooks     = post[WebhookTest, operator.Page[WebhookTested]]("/v1/webhooks/test", Operate)
	SkipWebhookEvent = post[WebhookSkip, WebhookSkipped]("/v1/webhooks/skip", Operate)
)

// Webhook is a receiver of events, and how far its delivery has come.
type Webhook struct {
	Name          string   `json:"name"`
	URL           string   `json:"url"` // without its query; "" if neither the leader nor the answering node has the webhook
	Events        []string `json:"events"`
	Organizations []string `json:"organizations"` // empty: the sellers
	Delivered     uint64   `json:"delivered"`     // or skipped
	Pending       uint64   `json:"pending"`
	PendingSince  *string  `json:"pending_since"` // the time of the first pending event
	NextEventID   string   `json:"next_event_id"` // its id, or ""
	NextEvent     string   `json:"next_event"`    // its name, or ""
	Dropped       uint64   `json:"dropped"`       // events that found the queue full
	DroppedAt     *string  `json:"dropped_at"`    // when the last one did
	Problem       string   `json:"problem"`       // why events are not delivered now; "" if they are
}

// WebhookTest makes the answering node send a test message.
type WebhookTest struct {
	Webhook string `json:"webhook,omitempty"` // the name or URL of a configured webhook; "": all
}

// WebhookTested is the result of a test message.
type WebhookTested struct {
	Name  string `json:"name"`
	URL   string `json:"url"`
	Error string `json:"error"` // "" if the receiver answered with 2xx
}

// WebhookSkip names the first pending event of a webhook.
type WebhookSkip struct {
	Webhook string `json:"webhook"`
	EventID string `json:"event_id"`
}

// WebhookSkipped is an event that was taken from a webhook's queue.
type WebhookSkipped struct {
	Webhook string `json:"webhook"`
	EventID string `json:"event_id"`
	Event   string `json:"event"`
}

// WebhookUnconfigured is the Problem of a webhook whose entry was deleted while it had pending events.
const WebhookUnconfigured = "the leader's configuration does not have it"
