package sluice

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"
)

const webhookKey = "thirty-two bytes for these tests"

var webhookSecret = "whsec_" + base64.StdEncoding.EncodeToString([]byte(webhookKey)) + "\n"

func TestVerifyWebhook_OfACluster(t *testing.T) {
	received := make(chan list, 1)
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		event, err := VerifyWebhook(webhookSecret, r.Header, must(io.ReadAll(r.Body)))
		select {
		case received <- list{err, event.Type, event.Data.OrganizationID, event.ID != ""}:
		default:
		}
	})
	const entry = "\n[[webhooks]]\nurl = %q\nsecret_file = %q\nevents = [\"owner.updated\"]\n"
	config, secret := dev.dir+"/node1.toml", dev.dir+"/webhook.secret"
	must(0, os.WriteFile(secret, []byte(webhookSecret), 0o600))
	before := must(os.ReadFile(config))
	reload := func(text []byte) {
		must(0, os.WriteFile(config, text, 0o600))
		must(0, syscall.Kill(must(strconv.Atoi(strings.TrimSpace(string(must(os.ReadFile(dev.dir+"/node1.pid")))))), syscall.SIGHUP))
	}
	reload(fmt.Appendf(before, entry, url, secret))
	defer reload(before)
	eventually(func() error { // events are sent from the reload on
		if must(clientOf(dev.nodes...).UpdateOwner(t.Context(), "announced", OwnerUpdate{Name: Set(rand.Text())})); len(received) == 0 {
			return errors.New("no webhook has arrived")
		}
		return nil
	})
	equal(t, "event", <-received, list{nil, "owner.updated", dev.organization, true})
}

func TestVerifyWebhook_Refuses(t *testing.T) {
	const body = `{"type":"quota.reached"}`
	signed := func(key string, age time.Duration, prefix string) http.Header {
		sent, mac := fmt.Sprint(time.Now().Add(-age).Unix()), hmac.New(sha256.New, []byte(key))
		mac.Write([]byte("evt_1." + sent + "." + body))
		return http.Header{"Webhook-Id": {"evt_1"}, "Webhook-Timestamp": {sent}, "Webhook-Signature": {prefix + base64.StdEncoding.EncodeToString(mac.Sum(nil))}}
	}
	equal(t, "the second of two signatures", must(VerifyWebhook(webhookSecret, signed(webhookKey, 0, "v1,AAAA v1,"), []byte(body))).ID, "evt_1")
	for name, header := range map[string]http.Header{
		"unsigned": nil, "another key": signed("other", 0, "v1,"), "another scheme": signed(webhookKey, 0, "v2,"),
		"old": signed(webhookKey, 6*time.Minute, "v1,"), "from the future": signed(webhookKey, -7*time.Minute, "v1,"),
	} {
		_, err := VerifyWebhook(webhookSecret, header, []byte(body))
		equal(t, name, errors.Is(err, ErrInvalidWebhook), true)
	}
	_, err := VerifyWebhook(webhookSecret, signed(webhookKey, 0, "v1,"), []byte(body+" "))
	equal(t, "a changed body", errors.Is(err, ErrInvalidWebhook), true)
	for _, empty := range []string{"", "whsec_"} {
		_, err = VerifyWebhook(empty, signed("", 0, "v1,"), []byte(body))
		equal(t, "an empty secret is refused", err != nil, true)
	}
}
