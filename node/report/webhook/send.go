package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

const (
	sendTimeout = 15 * time.Second
	maxAnswer   = 64 << 10 // bytes of an answer's header, and of its body
	maxError    = 300      // bytes of an error's text, which may quote the receiver
)

// message is the body of a delivery.
type message struct {
	Type      string             `json:"type"`
	Timestamp string             `json:"timestamp"`
	Data      replica.AuditEntry `json:"data"`
}

func newClient() *http.Client {
	return &http.Client{
		// Its own TLS settings keep it to HTTP/1.1. With HTTP/2, the retry after a timeout would take the same dead connection.
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12},
			IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxAnswer,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       sendTimeout,
	}
}

// send makes one attempt. It returns nil if the receiver answers with 2xx. The error does not contain the URL.
func (s *Service) send(ctx context.Context, to *Entry, event *state.AuditEvent) error {
	req, err := s.newRequest(ctx, to, event)
	if err != nil {
		return err
	}
	resp, err := s.client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok && failed.Timeout() {
		return errors.New("the receiver did not respond in time")
	} else if ok {
		text := failed.Err.Error()
		return errors.New(web.Printable(text[:min(len(text), maxError)]))
	} else if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.ContentLength > 0 { // this keeps the connection; a stream might never end
		_, _ = io.CopyN(io.Discard, resp.Body, maxAnswer)
	}
	switch resp.StatusCode / 100 {
	case 2:
		return nil
	case 3:
		return fmt.Errorf("the receiver returned %d, and redirects are not followed", resp.StatusCode)
	}
	return &refusal{status: resp.StatusCode, wait: retryAfter(resp.Header.Get("Retry-After"), s.cfg.Clock())}
}

// refusal is a receiver's answer with an error status.
type refusal struct {
	status int
	wait   time.Duration // 0 unless the receiver has asked for a pause
}

func (r *refusal) Error() string {
	if r.wait > 0 {
		return fmt.Sprintf("the receiver returned %d with Retry-After, so delivery pauses for %v", r.status, r.wait)
	}
	return fmt.Sprintf("the receiver returned %d", r.status)
}

// retryAfter returns the pause that a Retry-After header asks for, up to longestRetryAfter. It returns 0 for an invalid value.
func retryAfter(value string, now time.Time) time.Duration {
	seconds, _ := strconv.ParseUint(value, 10, 32) // 0 if it is not a number, and the maximum if it is too large
	wait := time.Duration(seconds) * time.Second
	if date, err := http.ParseTime(value); err == nil {
		wait = date.Sub(now.Truncate(time.Second))
	}
	return min(max(wait, 0), longestRetryAfter)
}

func (s *Service) newRequest(ctx context.Context, to *Entry, event *state.AuditEvent) (*http.Request, error) {
	keys, err := to.keys() // read each time, so that a rotation needs no reload
	if err != nil {
		return nil, err
	}
	data := replica.NewAuditEntry(event)
	body, err := json.Marshal(message{Type: data.Event, Timestamp: data.At, Data: data})
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, to.URL, bytes.NewReader(body))
	if err != nil {
		return nil, errors.New("the URL is not valid")
	}
	timestamp := strconv.FormatInt(s.cfg.Clock().Unix(), 10)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "Sluice")
	req.Header.Set("Webhook-Id", event.ID)
	req.Header.Set("Webhook-Timestamp", timestamp)
	req.Header.Set("Webhook-Signature", sign(keys, event.ID, timestamp, body))
	return req, nil
}

// sign returns one signature for each key, as Standard Webhooks defines them.
func sign(keys [][]byte, id, timestamp string, body []byte) string {
	signatures := make([]string, len(keys))
	for i, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + timestamp + "."))
		mac.Write(body)
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	return strings.Join(signatures, " ")
}
