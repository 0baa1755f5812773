package sluice

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"net/http"
	"strings"
)

// CreateBalance creates a prepaid balance, or returns the existing one. Changing balances needs the scope balances:manage.
func (c *Client) CreateBalance(ctx context.Context, balance BalanceRequest) (Balance, error) {
	return call[Balance](ctx, c, request{method: http.MethodPost, path: "/balances", body: balance})
}

// GetBalance returns a balance with the counts of all nodes. Reading balances needs the scope balances:read.
func (c *Client) GetBalance(ctx context.Context, id string) (Balance, error) {
	return callBalance[Balance](ctx, c, id, request{method: http.MethodGet})
}

// UpdateBalance changes the fields that are set in update.
func (c *Client) UpdateBalance(ctx context.Context, id string, update BalanceUpdate) (Balance, error) {
	return callBalance[Balance](ctx, c, id, request{method: http.MethodPatch, body: update})
}

// ClearBalance revokes all grants of a balance.
func (c *Client) ClearBalance(ctx context.Context, id string) (Balance, error) {
	return callBalance[Balance](ctx, c, id, request{method: http.MethodPost, path: "/clear", idempotencyKey: rand.Text()})
}

// DeleteBalance deletes an empty balance with its history.
func (c *Client) DeleteBalance(ctx context.Context, id string) error {
	return c.deleteBelow(ctx, id, "")
}

// ListBalances yields all balances that match. Their figures may be a second old. An error ends the sequence.
func (c *Client) ListBalances(ctx context.Context, filter BalanceFilter) iter.Seq2[Balance, error] {
	return entries[Balance](ctx, c, "/balances", filter)
}

// ListBalanceEntries yields the history of a balance, the newest entry first. An error ends the sequence.
func (c *Client) ListBalanceEntries(ctx context.Context, id string) iter.Seq2[BalanceEntry, error] {
	if err := checkID(id, "bal_"); err != nil {
		return func(yield func(BalanceEntry, error) bool) { yield(BalanceEntry{}, err) }
	}
	return entries[BalanceEntry](ctx, c, "/balances/"+id+"/entries", nil)
}

// CreateGrant adds an amount to a balance. It is safe to repeat, because each reference counts only once.
func (c *Client) CreateGrant(ctx context.Context, balanceID string, grant GrantRequest) (Grant, error) {
	return callBalance[Grant](ctx, c, balanceID, request{method: http.MethodPost, path: "/grants", body: grant})
}

// RevokeGrant revokes what is left of a grant.
func (c *Client) RevokeGrant(ctx context.Context, balanceID, grantID string) error {
	if err := checkID(grantID, "grt_"); err != nil {
		return err
	}
	return c.deleteBelow(ctx, balanceID, "/grants/"+grantID)
}

// CreateHold reserves units of a balance. It needs the scope balances:spend. If too few units are available, the problem is
// insufficient_balance or balance_held. The client's own retries take no second hold.
func (c *Client) CreateHold(ctx context.Context, balanceID string, hold HoldRequest) (Hold, error) {
	return callBalance[Hold](ctx, c, balanceID, request{
		method: http.MethodPost, path: "/holds", body: hold, idempotencyKey: hold.IdempotencyKey, holds: true,
	})
}

// SettleHold charges the true cost for a hold of [Client.CreateHold] or [Client.Verify], and releases the rest. It is safe to repeat.
func (c *Client) SettleHold(ctx context.Context, id string, settlement HoldSettlement) (Hold, error) {
	return c.changeHold(ctx, id, "/settle", settlement)
}

// RenewHold extends an open hold.
func (c *Client) RenewHold(ctx context.Context, id string, renewal HoldRenewal) (Hold, error) {
	return c.changeHold(ctx, id, "/renew", renewal)
}

func (c *Client) changeHold(ctx context.Context, id, action string, body any) (Hold, error) {
	if err := checkID(id, "hld_"); err != nil {
		return Hold{}, err
	}
	return call[Hold](ctx, c, request{method: http.MethodPost, path: "/holds/" + id + action, body: body})
}

// callBalance is call for a path below a balance.
func callBalance[Answer any](ctx context.Context, c *Client, id string, r request) (Answer, error) {
	if err := checkID(id, "bal_"); err != nil {
		return *new(Answer), err
	}
	r.path = "/balances/" + id + r.path
	return call[Answer](ctx, c, r)
}

func (c *Client) deleteBelow(ctx context.Context, balanceID, rest string) error {
	err := checkID(balanceID, "bal_")
	if err == nil {
		_, err = c.send(ctx, request{method: http.MethodDelete, path: "/balances/" + balanceID + rest})
	}
	return err
}

// checkID keeps other strings out of a URL, where they could select another path.
func checkID(id, prefix string) error {
	if rest, ok := strings.CutPrefix(id, prefix); !ok || strings.Trim(rest, "0123456789abcdefghijklmnopqrstuvwxyz") != "" {
		return fmt.Errorf("sluice: want an id that begins with %s", prefix)
	}
	return nil
}
