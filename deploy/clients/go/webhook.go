package sluice

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// webhookTolerance is how far a message's time may be from the receiver's. It limits how long a recorded message can be replayed.
const webhookTolerance = 5 * time.Minute

// ErrInvalidWebhook means that a message is not signed with the secret, or was not sent within five minutes of now.
var ErrInvalidWebhook = errors.New("sluice: the webhook is not valid")

// WebhookEvent is a message that the cluster has sent to a webhook.
type WebhookEvent struct {
	// ID is the same for each delivery of the message. Use it to ignore duplicates.
	ID string `json:"-"`
	// Type is the name of the event, such as quota.reached.
	Type string `json:"type"`
	// Timestamp is when the event happened.
	Timestamp time.Time  `json:"timestamp"`
	Data      AuditEvent `json:"data"`
}

// VerifyWebhook checks a message's signature and time (Standard Webhooks), and returns its event. secret begins with whsec_. body must be
// the bytes as they arrived. If the message is not genuine, the error is [ErrInvalidWebhook].
func VerifyWebhook(secret string, header http.Header, body []byte) (WebhookEvent, error) {
	encoded, prefixed := strings.CutPrefix(strings.TrimSpace(secret), "whsec_")
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if !prefixed || err != nil || len(key) == 0 {
		return WebhookEvent{}, errors.New("sluice: the webhook's secret must be whsec_ followed by base64")
	}
	id, sent := header.Get("Webhook-Id"), header.Get("Webhook-Timestamp")
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(id + "." + sent + "."))
	mac.Write(body)
	want := base64.StdEncoding.AppendEncode([]byte("v1,"), mac.Sum(nil))
	if !slices.ContainsFunc(strings.Fields(header.Get("Webhook-Signature")), func(s string) bool { return hmac.Equal([]byte(s), want) }) {
		return WebhookEvent{}, fmt.Errorf("%w: no signature matches; check the secret, and pass the body unchanged", ErrInvalidWebhook)
	}
	if seconds, err := strconv.ParseInt(sent, 10, 64); err != nil || time.Since(time.Unix(seconds, 0)).Abs() > webhookTolerance {
		return WebhookEvent{}, fmt.Errorf("%w: its time is more than five minutes from this machine's", ErrInvalidWebhook)
	}
	event := WebhookEvent{ID: id}
	if err := json.Unmarshal(body, &event); err != nil {
		return WebhookEvent{}, fmt.Errorf("sluice: decode the webhook: %w", err)
	}
	return event, nil
}
