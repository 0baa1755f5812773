package limitcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/explain"
	"sluice/authapi/refusal"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

var publicWhy = adminapi.Endpoint{Pattern: "POST /api/v1/organizations/{id}/why"}

// WhyCommand is `sluice why`.
type WhyCommand struct {
	Subject      string `arg:"" help:"A request id, an IP address, or the id or name of a key, owner or user. If you give an API key itself, it is hashed locally and never sent. '-' reads the subject from standard input."`
	Organization string `placeholder:"ID|NAME" help:"Search this organization (default: that of your credential; for operators all)."`
	adminclient.CallerFlags
}

// Run prints the subject's limits and its last refusals.
func (c *WhyCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := (&limitsTarget{Subject: c.Subject}).query(env, "", "")
	if err != nil {
		return err
	}
	question := explain.Question{Subject: query.Subject, KeySHA256: query.KeySHA256}
	return c.As(ctx, env, adminclient.OperatorFirst, adminclient.DefaultTimeout, func(ctx context.Context, client *adminclient.Client) error {
		org, err := client.Organization(ctx, c.Organization)
		if err != nil {
			return err
		}
		if client.Public {
			return adminclient.Show(ctx, &c.Flags, env, client, publicWhy.For(org), question, writeWhy)
		}
		in := adminapi.WhyRequest{Question: question, OrganizationID: org}
		return adminclient.Show(ctx, &c.Flags, env, client, adminapi.Why.Endpoint, in, writeWhy)
	})
}

func writeWhy(w io.Writer, a explain.Answer) error {
	writeMatches(w, a.Matches)
	for i := range a.Requests {
		writeRecord(w, &a.Requests[i])
	}
	writeSubject(w, adminapi.LimitsSubject{Kind: a.Subject.Kind, ID: a.Subject.ID, OrganizationID: a.Subject.OrganizationID, Note: a.Subject.Note})
	writeBalances(w, &a, true)
	for _, l := range a.Limits {
		fmt.Fprintf(w, "policy %s: %v of %d used, %d left; %s\n", policyName(l.Policy, l.Route), l.Used, l.Limit, l.Remaining, outlook(&a, &l))
	}
	writeBalances(w, &a, false)
	if len(a.MissingNodes) > 0 {
		fmt.Fprintf(w, "! no answer from %s: counts and refusals may be missing\n", strings.Join(a.MissingNodes, ", "))
	}
	if len(a.Refusals) == 0 {
		if len(a.Requests) > 0 {
			return nil
		}
		_, err := fmt.Fprintln(w, "no node remembers a refusal")
		return err
	}
	rows := [][]string{{"REFUSED AT", "REQUEST", "FROM", "STATUS", "POLICY", "REASON"}}
	for _, r := range a.Refusals {
		rows = append(rows, []string{r.At, r.RequestID, r.Address, strconv.Itoa(r.Status), r.Policy, cmp.Or(r.Detail, r.Code)})
	}
	fmt.Fprintln(w)
	return shell.WriteRows(w, rows)
}

const noLeaderText = "no leader is known: a node that has spent its part refuses requests"

// outlook says what a limit will do with the next request.
func outlook(a *explain.Answer, l *explain.Limit) string {
	switch {
	case l.Shadow:
		return "not enforced"
	case a.Subject.Rejected:
		return "the credential is not accepted"
	case l.Rate != nil && l.Rate.Detail != "":
		return "refused because " + l.Rate.Detail
	case l.Quota != nil && l.Quota.Refusing == explain.Silent:
		return "nodes that do not answer hold the last units"
	case l.Quota != nil && l.Quota.Refusing == explain.Held:
		return "running requests hold the last units"
	case l.Quota != nil && l.Quota.Refusing == explain.NoLeader:
		return noLeaderText
	case l.Quota != nil && l.Quota.Refusing == explain.NoRoom:
		return l.Reason
	case passesNow(a, l) && mayBeRefused(a):
		return "this limit has room"
	case l.Cost > 1:
		return fmt.Sprintf("at a cost of %d, %s", l.Cost, nextText(l.NextPass, a.At))
	}
	return nextText(l.NextPass, a.At)
}

func passesNow(a *explain.Answer, l *explain.Limit) bool {
	return l.NextPass != nil && !l.NextPass.After(a.At)
}

// mayBeRefused reports whether anything in the answer can refuse the next request.
func mayBeRefused(a *explain.Answer) bool {
	return a.Subject.Note != "" || slices.ContainsFunc(a.Balances, func(b explain.Balance) bool { return b.Refusing != "" }) ||
		slices.ContainsFunc(a.Limits, func(l explain.Limit) bool { return !l.Shadow && !passesNow(a, &l) })
}

// writeBalances prints the balances that have refused a request, or else the others. The subject may never use those.
func writeBalances(w io.Writer, a *explain.Answer, refused bool) {
	for _, b := range a.Balances {
		if slices.ContainsFunc(a.Refusals, func(r refusal.Refusal) bool { return r.Policy == b.Policy }) == refused {
			fmt.Fprintf(w, "policy %s: %s\n", b.Policy, balanceText(b))
		}
	}
}

func balanceText(b explain.Balance) string {
	if b.ID == "" {
		return "no balance exists; requests that spend it are refused"
	}
	text := fmt.Sprintf("a balance with %d left", b.Remaining)
	if b.Held > 0 {
		text += fmt.Sprintf(", %d held", b.Held)
	}
	if b.InDoubt > 0 {
		text += fmt.Sprintf(", %d in doubt", b.InDoubt)
	}
	if b.Refusing == "" {
		return fmt.Sprintf("%s; it covers a cost of %d", text, b.Cost)
	}
	return fmt.Sprintf("%s; at a cost of %d, the next request is refused", text, b.Cost)
}
