package limitcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"sluice/authapi/explain"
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
	query, err := (&limitsTarget{Subject: c.Subject}).query(env)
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
		return adminclient.Show(ctx, &c.Flags, env, client, adminapi.Why, adminapi.WhyRequest{Question: question, OrganizationID: org}, writeWhy)
	})
}

func writeWhy(w io.Writer, a explain.Answer) error {
	writeMatches(w, a.Matches)
	writeSubject(w, adminapi.LimitsSubject{Kind: a.Subject.Kind, ID: a.Subject.ID, OrganizationID: a.Subject.OrganizationID, Note: a.Subject.Note})
	for _, l := range a.Limits {
		fmt.Fprintf(w, "policy %s: %v of %d used, %d left; %s\n", policyName(l.Policy, l.Route), l.Used, l.Limit, l.Remaining, outlook(&a, &l))
	}
	if len(a.MissingNodes) > 0 {
		fmt.Fprintf(w, "! no answer from %s: counts and refusals may be missing\n", strings.Join(a.MissingNodes, ", "))
	}
	if len(a.Refusals) == 0 {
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
	case l.Quota != nil && l.Quota.Refusing == explain.NoRoom:
		return l.Reason
	case a.Subject.Note != "" && l.NextPass != nil && !l.NextPass.After(a.At): // something else may refuse, such as a balance
		return "this limit has room"
	}
	return nextText(l.NextPass, a.At)
}
