package state

// The bounds of webhooks. They are part of the rules.
const (
	MaxWebhooks      = 8
	MaxWebhookFilter = 100     // entries of Events, and of Organizations
	MaxWebhookQueue  = 250_000 // undelivered events of one organization for one webhook
)

// AllOrganizations in [Webhook.Organizations] selects every event from level 10 on, even one that belongs to no organization.
const AllOrganizations = "*"

// Webhook says which audit events are queued for a receiver. Its address and secret are not replicated.
type Webhook struct {
	Name          string   `cbor:"1,keyasint"`
	Events        []string `cbor:"2,keyasint"` // names, or prefixes that end with *; empty while the webhook is being removed
	Organizations []string `cbor:"3,keyasint"` // ids, or AllOrganizations; empty: the sellers
	// Replaces names the webhook whose pending events this one gets, once no node has that one.
	Replaces string `cbor:"160,keyasint,omitempty" level:"16"`
}

// WebhookQueue is a webhook's cursor. Events are numbered from 1, and those after Done are pending.
type WebhookQueue struct {
	Queued    uint64 `cbor:"1,keyasint"`
	Done      uint64 `cbor:"2,keyasint"`
	Dropped   uint64 `cbor:"3,keyasint"` // events that found the queue full
	DroppedAt int64  `cbor:"4,keyasint"` // the log's time of the last one
}

// Pending returns the number of undelivered events.
func (q *WebhookQueue) Pending() uint64 { return q.Queued - q.Done }

// PutWebhook adds a webhook or replaces its filter. It is refused with CodeConflict if there are MaxWebhooks others.
type PutWebhook struct {
	Webhook Webhook `cbor:"1,keyasint"`
}

// RemoveWebhook removes a webhook with its queue. A long queue takes several commands, and only the first records Audit.
type RemoveWebhook struct {
	Name  string       `cbor:"1,keyasint"`
	Audit []AuditEvent `cbor:"2,keyasint"`
	// Heir names a webhook that gets the events which its filter selects.
	Heir string `cbor:"160,keyasint,omitempty" level:"16"`
}

// AckWebhook removes a delivered event from a webhook's queue. It changes nothing unless that event is the first.
type AckWebhook struct {
	Name    string `cbor:"1,keyasint"`
	EventID string `cbor:"2,keyasint"`
}

func (PutWebhook) CommandType() uint16    { return TypePutWebhook }
func (RemoveWebhook) CommandType() uint16 { return TypeRemoveWebhook }
func (AckWebhook) CommandType() uint16    { return TypeAckWebhook }
