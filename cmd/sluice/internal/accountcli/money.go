package accountcli

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"sluice/authapi/billing/prepaid"
	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// These bounds keep the look at a customer's money short.
const (
	moneyBalances = 1000 // that are read of one list
	moneyKeys     = 20   // of an owner; each costs a call
	moneyLines    = 20
)

// money has the balances with credits or debts that a deletion would leave without their customer.
type money struct {
	client   *adminclient.Client
	balances []prepaid.Balance
	partial  bool  // a bound was reached
	err      error // why the search has ended early
}

// findMoney runs a search in a part of the command's time. A failed search stops no deletion: the caller's token may not read balances.
func findMoney(ctx context.Context, client *adminclient.Client, search func(context.Context, *money) error) *money {
	ctx, cancel := context.WithTimeout(ctx, adminclient.TimeoutOf(ctx)/3)
	defer cancel()
	m := &money{client: client}
	m.err = search(ctx, m)
	return m
}

// add adds the balances that a query selects.
func (m *money) add(ctx context.Context, query url.Values) error {
	list := m.client.Choose(publicListBalances, adminapi.ListBalances.Endpoint)
	more, err := adminclient.EachListed(ctx, m.client, list, query, moneyBalances, func(b *prepaid.Balance) error {
		if max(b.Remaining, b.Owed, b.Held, b.InDoubt) > 0 {
			m.balances = append(m.balances, *b)
		}
		return nil
	})
	m.partial = m.partial || more
	return err
}

func (m *money) addOrganization(ctx context.Context, org string) error {
	return m.add(ctx, url.Values{"organization_id": {org}})
}

// addUser adds the balances of the organizations that a user owns.
func (m *money) addUser(ctx context.Context, user operator.User) error {
	for _, org := range user.Organizations {
		if org.Role != "owner" {
			continue
		}
		if err := m.addOrganization(ctx, org.ID); err != nil {
			return err
		}
	}
	return nil
}

// addOwner adds the balances of an owner and of its keys.
func (m *money) addOwner(ctx context.Context, org, owner string) error {
	if err := m.add(ctx, url.Values{"organization_id": {org}, "owner": {owner}}); err != nil {
		return err
	}
	list, query := m.client.Choose(publicListKeys, adminapi.ListKeys.Endpoint), url.Values{"organization_id": {org}, "owner": {owner}}
	more, err := adminclient.EachListed(ctx, m.client, list, query, moneyKeys, func(key *struct{ ID string }) error {
		return m.add(ctx, url.Values{"organization_id": {org}, "key_id": {key.ID}})
	})
	m.partial = m.partial || more
	return err
}

// write names the credits and debts. It writes nothing if there are none.
func (m *money) write(w io.Writer) {
	if len(m.balances) > 0 {
		fmt.Fprintln(w, "! These balances have credits or debts. A deletion settles nothing, and `sluice balance show` still reads them:")
	}
	for i := range min(len(m.balances), moneyLines) {
		fmt.Fprint(w, "  ")
		_ = writeBalanceLine(w, &m.balances[i])
	}
	switch {
	case m.err != nil:
		fmt.Fprintf(w, "! Could not check for credits and debts: %v\n", m.err)
	case m.partial || len(m.balances) > moneyLines:
		fmt.Fprintln(w, "! More balances may have credits or debts: see `sluice balance list`.")
	}
}

// warn writes to standard error, so that standard output has the result alone.
func (m *money) warn(env shell.Env) { m.write(shell.Escaping(env.Stderr)) }
