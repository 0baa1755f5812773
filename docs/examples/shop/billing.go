package main

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/csv"
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	sluice "sluice/deploy/clients/go"
)

const trialRequests = 100

// cents is the price of one unit of each policy. It is the same on both paid plans, so they can share the policies.
var cents = map[string]int64{"forecasts": 5, "tokens": 1}

// billing keeps the shop's customers in Sluice.
type billing struct {
	sluice        *sluice.Client
	webhookSecret string
	handled       sync.Map // the ids of events; a real shop stores them
}

// signUp starts a new customer's trial, and answers with the key. The customer's months begin on today's date.
// If a step fails, a call that is repeated within a day makes no second key and no second grant.
func (b *billing) signUp(w http.ResponseWriter, r *http.Request) error {
	ctx, customer, today := r.Context(), r.FormValue("customer"), int64(time.Now().UTC().Day())
	if _, err := b.sluice.UpdateOwner(ctx, customer, sluice.OwnerUpdate{Plan: sluice.Set("trial"), AnchorDay: sluice.Set(today)}); err != nil {
		return err
	}
	// A repeated call shows the key's secret again, so nobody else must be able to guess its idempotency key.
	once := hmac.New(sha256.New, []byte(b.webhookSecret))
	fmt.Fprint(once, "sign-up ", customer)
	key, err := b.sluice.CreateKey(ctx, sluice.KeyCreation{Name: "API", Owner: customer, IdempotencyKey: hex.EncodeToString(once.Sum(nil))})
	if err != nil {
		return err
	}
	balance, err := b.sluice.CreateBalance(ctx, sluice.BalanceRequest{Policy: "trial", Owner: customer})
	if err != nil {
		return err
	}
	if _, err := b.sluice.CreateGrant(ctx, balance.ID, sluice.GrantRequest{Amount: trialRequests, Reference: "trial"}); err != nil {
		return err
	}
	_, err = fmt.Fprintln(w, key.Key)
	return err
}

// payment gives a customer the plan that was paid for, and ends a suspension. A real shop first verifies its payment provider's signature.
func (b *billing) payment(w http.ResponseWriter, r *http.Request) error {
	owner, err := b.sluice.UpdateOwner(r.Context(), r.FormValue("customer"), sluice.OwnerUpdate{Plan: sluice.Set(r.FormValue("plan")), Enabled: new(true)})
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	for _, q := range owner.Quotas {
		fmt.Fprintf(w, "%d of %d %s are left.\n", q.Remaining, q.Limit, q.Policy)
	}
	return nil
}

// event receives Sluice's webhook. It logs the mail that a real shop would send.
func (b *billing) event(_ http.ResponseWriter, r *http.Request) error {
	body, _ := io.ReadAll(io.LimitReader(r.Body, 1<<20)) // an incomplete body fails the verification
	event, err := sluice.VerifyWebhook(b.webhookSecret, r.Header, body)
	if err != nil {
		return err
	}
	if _, repeated := b.handled.LoadOrStore(event.ID, true); !repeated && event.Type == "quota.reached" {
		d := event.Data.Detail
		log.Printf("mail to %s: You have used %s %% of your %s %s.", d["owner"], d["percent"], d["limit"], d["policy"])
	}
	return nil
}

// invoices answers with a line of CSV for each customer, product and month.
func (b *billing) invoices(w http.ResponseWriter, r *http.Request) error {
	lines := [][]string{{"customer", "product", "from", "until", "units", "cents", "final"}}
	for _, policy := range slices.Sorted(maps.Keys(cents)) {
		// Without a policy, the list would also have shadow policies and keys' own quotas.
		periods, err := b.sluice.GetPeriods(r.Context(), sluice.PeriodFilter{Policy: policy})
		if err != nil {
			return err
		}
		for _, gap := range periods.Gaps {
			log.Printf("invoices for %s may be too low from %v to %v: %s", policy, gap.From, gap.Until, gap.Reason)
		}
		for _, p := range periods.Data {
			lines = append(lines, []string{
				p.Owner, policy, p.From.Format(time.DateOnly), p.Until.Format(time.DateOnly),
				fmt.Sprint(p.Spent), fmt.Sprint(p.Spent * cents[policy]), fmt.Sprint(p.Closed),
			})
		}
	}
	w.Header().Set("Content-Type", "text/csv")
	return csv.NewWriter(w).WriteAll(lines)
}
