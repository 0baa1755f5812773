package accountcli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"
	"time"

	"sluice/authapi/billing/prepaid"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// BalanceCommand is `sluice balance`.
type BalanceCommand struct {
	Create  balanceCreateCommand  `cmd:"" help:"Create a balance, change its refill or threshold, or end its refill."`
	List    balanceListCommand    `cmd:"" help:"List balances, by id."`
	Show    balanceShowCommand    `cmd:"" help:"Show a balance with the counts of all nodes, and its open grants."`
	Entries balanceEntriesCommand `cmd:"" help:"List the history of a balance's grants, newest first."`
	Grant   balanceGrantCommand   `cmd:"" help:"Add an amount to a balance, once for each reference."`
	Revoke  balanceRevokeCommand  `cmd:"" help:"Withdraw what is left of a grant, as for the full refund of a payment."`
	Clear   balanceClearCommand   `cmd:"" help:"Withdraw all grants of a balance."`
}

// subjectFlags say whose balance is meant.
type subjectFlags struct {
	Owner *string `xor:"subject" placeholder:"OWNER" help:"The customer, for a policy by owner."`
	KeyID *string `xor:"subject" placeholder:"ID" help:"Id of the API key, for a policy by key."`
	Key   *string `xor:"subject" name:"check-key" placeholder:"TEXT" help:"The key of limits/check, for a policy by check."`
}

// query selects the subject's balances in a list.
func (f *subjectFlags) query(organization, policy *string) (url.Values, error) {
	query := url.Values{}
	for name, value := range map[string]*string{"organization_id": organization, "policy": policy, "owner": f.Owner, "key_id": f.KeyID, "key": f.Key} {
		if value == nil {
			continue
		}
		if *value == "" { // a script's unset variable would list everybody's
			return nil, shell.Usagef("the %s must not be empty", name)
		}
		query.Set(name, *value)
	}
	return query, nil
}

type balanceArgument struct {
	Balance string `arg:"" help:"Id of the balance."`
}

// checkID keeps other text out of a URL's path.
func checkID(id, kind, prefix string) error {
	if !strings.HasPrefix(id, prefix) || !web.PlainID(id) {
		return shell.Usagef("want the id of a %s, which begins with %s", kind, prefix)
	}
	return nil
}

// askBalance makes a call about one balance, and prints the answer.
func askBalance[In, Out any](ctx context.Context, f *adminclient.Flags, env shell.Env, id string, to adminapi.Call[In, Out], in In,
	text func(io.Writer, Out) error,
) error {
	if err := checkID(id, "balance", "bal_"); err != nil {
		return err
	}
	return adminclient.PrintAnswer(ctx, f, env, adminclient.NewRequest(to, in, adminclient.DefaultTimeout), text)
}

func writeBalanceLine(w io.Writer, b *prepaid.Balance) error {
	whose := b.OrganizationID
	if subject := cmp.Or(b.Owner, b.KeyID, b.Key); subject != nil {
		whose = fmt.Sprintf("%s %q in %s", b.By, *subject, whose)
	}
	line := fmt.Sprintf("%s: %s of %s, %d remaining", b.ID, b.Policy, whose, b.Remaining)
	if b.Owed > 0 {
		line += fmt.Sprintf(", %d owed", b.Owed)
	}
	if b.Held > 0 {
		line += fmt.Sprintf(", %d held", b.Held)
	}
	if b.InDoubt > 0 {
		line += fmt.Sprintf(", %d in doubt", b.InDoubt)
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

func writeBalance(w io.Writer, b prepaid.Balance) error {
	err := writeBalanceLine(w, &b)
	fmt.Fprintf(w, "granted %d, owed %d; spent %d, held %d, in doubt %d, expired %d, withdrawn %d\n",
		b.Granted, b.Owed, b.Spent, b.Held, b.InDoubt, b.Expired, b.Withdrawn)
	if f := b.Refill; f != nil {
		fmt.Fprintf(w, "refill of %d a %s\n", f.Amount, f.Window)
	}
	if b.RefillBeginsAt != nil {
		fmt.Fprintf(w, "! This refill begins at %s, when the period of the previous one ends. "+
			"To begin it now, end it with --refill none, and then set it again.\n", *b.RefillBeginsAt)
	}
	if b.LowAt != nil {
		fmt.Fprintf(w, "low at %d\n", *b.LowAt)
	}
	for _, g := range b.Grants {
		fmt.Fprintln(w, grantLine(g))
	}
	if !b.Complete {
		fmt.Fprintln(w, "! A node did not respond, so its latest counts are missing.")
	}
	return err
}

func grantLine(g prepaid.Grant) string {
	if g.Amount < 0 {
		return fmt.Sprintf("%s: %d withdrawn, reference %q", g.ID, -g.Amount, g.Reference) + takenFromLines(g.TakenFrom)
	}
	line := fmt.Sprintf("%s: %d of %d left, reference %q", g.ID, g.Remaining, g.Amount, g.Reference)
	if g.ExpiresAt != nil {
		line += ", expires " + *g.ExpiresAt
	}
	return line
}

// takenFromLines returns a further line for each grant that a withdrawal has taken from. parts may be nil.
func takenFromLines(parts *[]prepaid.GrantPart) string {
	if parts == nil {
		return ""
	}
	var lines strings.Builder
	for _, p := range *parts {
		fmt.Fprintf(&lines, "\n  %d taken from %s, reference %q", p.Amount, p.GrantID, p.Reference)
	}
	return lines.String()
}

type balanceCreateCommand struct {
	orgArgument
	Policy string `arg:"" help:"Name of the policy that spends the balance."`
	subjectFlags
	LowAt     *int64  `placeholder:"AMOUNT" help:"Amount at which the event balance.low is written (default: a new balance copies the policy's low_at)."`
	Refill    *string `placeholder:"AMOUNT" help:"Amount that is granted for each period, and expires with it. none ends the refill; this period's credits stay."`
	Window    string  `placeholder:"PERIOD" help:"Period of the refill: day, week, month or year (default: the refill's period, or else month)."`
	AnchorDay *int64  `placeholder:"DAY" help:"Day on which the refill's periods begin (default: the owner's). An unchanged window keeps its day."`
	TimeZone  string  `placeholder:"ZONE" help:"Time zone in which the refill's days begin, such as Europe/Berlin. An unchanged window keeps its zone."`
	Note      string  `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// refill returns the refill that the flags describe, or nil for none.
func (c *balanceCreateCommand) refill() (*prepaid.Refill, error) {
	if c.Refill == nil || *c.Refill == "none" {
		if c.Window != "" || c.AnchorDay != nil || c.TimeZone != "" {
			return nil, shell.Usagef("--window, --anchor-day and --time-zone need --refill with an amount")
		}
		return nil, nil
	}
	amount, err := strconv.ParseInt(*c.Refill, 0, 64)
	if err != nil || amount < 1 {
		return nil, shell.Usagef("--refill must be a whole number above 0, or none to end the refill")
	}
	return &prepaid.Refill{Amount: amount, Window: cmp.Or(c.Window, "month"), AnchorDay: c.AnchorDay, TimeZone: web.TextOrNull(c.TimeZone)}, nil
}

// Run creates the balance and prints it.
func (c *balanceCreateCommand) Run(ctx context.Context, env shell.Env) error {
	refill, err := c.refill()
	if err != nil {
		return err
	}
	if err := c.ResolveOrganization(ctx, env, &c.Organization); err != nil {
		return err
	}
	client, ctx, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	if c.Refill != nil {
		if err := c.mergeRefill(ctx, client, refill); err != nil {
			return err
		}
	}
	var in adminapi.NewBalanceRequest
	in.OrganizationID, in.Policy, in.Subject = c.Organization, c.Policy, prepaid.Subject(c.subjectFlags)
	in.Refill, in.LowAt, in.Note = jsonIf(c.Refill != nil, refill), jsonIf(c.LowAt != nil, c.LowAt), c.Note
	balance, err := adminclient.Call(ctx, client, adminapi.CreateBalance, in)
	if err != nil {
		return err
	}
	return c.Print(env, balance, func(w io.Writer) error { return writeBalance(w, balance) })
}

// mergeRefill gives refill what the flags leave out of the present one. The day and the zone stay only with their window. A nil refill ends the present one.
func (c *balanceCreateCommand) mergeRefill(ctx context.Context, client *adminclient.Client, refill *prepaid.Refill) error {
	balance, err := c.find(ctx, client)
	switch {
	case err != nil:
		return err
	case balance == nil && refill == nil: // otherwise a mistyped owner would get a new balance, while the customer's refill continues
		return errors.New("there is no such balance, so no refill was ended: look it up with `sluice balance list`")
	case balance == nil || balance.Refill == nil || refill == nil:
		return nil
	}
	present := balance.Refill
	refill.Window = cmp.Or(c.Window, present.Window)
	if present.Window == refill.Window {
		refill.AnchorDay, refill.TimeZone = cmp.Or(refill.AnchorDay, present.AnchorDay), cmp.Or(refill.TimeZone, present.TimeZone)
	}
	return nil
}

// find returns the balance that the command line names, or nil if there is none.
func (c *balanceCreateCommand) find(ctx context.Context, client *adminclient.Client) (found *prepaid.Balance, err error) {
	query, err := c.query(&c.Organization, &c.Policy)
	if err != nil {
		return nil, err
	}
	_, err = adminclient.EachListed(ctx, client, adminapi.ListBalances.Endpoint, query, 1, func(b *prepaid.Balance) error {
		// Without a subject, the list has the balances of all subjects.
		if c.subjectFlags != (subjectFlags{}) || cmp.Or(b.Owner, b.KeyID, b.Key) == nil {
			found = b
		}
		return nil
	})
	return found, err
}

type balanceListCommand struct {
	Organization *string `arg:"" optional:"" help:"Id or name of the organization (default: all)."`
	Policy       *string `placeholder:"NAME" help:"Only balances of this policy."`
	subjectFlags
	adminclient.ListFlags
}

// Run prints the balances.
func (c *balanceListCommand) Run(ctx context.Context, env shell.Env) error {
	if c.Organization != nil {
		if err := c.ResolveOrganization(ctx, env, c.Organization); err != nil {
			return err
		}
	}
	query, err := c.query(c.Organization, c.Policy)
	if err != nil {
		return err
	}
	return adminclient.PrintList(ctx, &c.ListFlags, env, adminapi.ListBalances, query, writeBalanceLine)
}

type balanceShowCommand struct {
	balanceArgument
	adminclient.Flags
}

// Run prints the balance.
func (c *balanceShowCommand) Run(ctx context.Context, env shell.Env) error {
	return askBalance(ctx, &c.Flags, env, c.Balance, adminapi.GetBalance.For(c.Balance), nil, writeBalance)
}

type balanceEntriesCommand struct {
	balanceArgument
	adminclient.ListFlags
}

// Run prints the entries.
func (c *balanceEntriesCommand) Run(ctx context.Context, env shell.Env) error {
	if err := checkID(c.Balance, "balance", "bal_"); err != nil {
		return err
	}
	return adminclient.PrintList(ctx, &c.ListFlags, env, adminapi.ListBalanceEntries.For(c.Balance), url.Values{}, writeBalanceEntry)
}

func writeBalanceEntry(w io.Writer, e *prepaid.Entry) error {
	line := fmt.Sprintf("%s %s %d", e.CreatedAt, e.Kind, e.Amount)
	if e.GrantID != nil {
		line += ", " + *e.GrantID
	}
	if e.Reference != nil {
		line += fmt.Sprintf(", reference %q", *e.Reference)
	}
	if e.Used != nil {
		line += fmt.Sprintf(", %d spent or withdrawn", *e.Used)
	}
	_, err := fmt.Fprintln(w, line+takenFromLines(e.TakenFrom))
	return err
}

type balanceGrantCommand struct {
	balanceArgument
	Amount    *int64  `arg:"" optional:"" help:"Units to add. With --refund, the units to take back (default: all that are left to refund)."`
	Refund    *string `placeholder:"GRANT" help:"Undo the grant with this id, or a part of it. The customer may then owe what they have used of it."`
	Withdraw  bool    `help:"Deduct the units instead. They come from the grants that would be spent last."`
	Reference *string `placeholder:"TEXT" help:"Name of the grant, such as the id of a payment (required with an amount). Repeating a reference changes nothing."`
	Expires   *string `placeholder:"TIME" help:"When the unused units expire: RFC 3339, a date, or a duration such as 90d (default: never)."`
	Note      string  `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run adds the grant and prints it.
func (c *balanceGrantCommand) Run(ctx context.Context, env shell.Env) (err error) {
	var in adminapi.GrantRequest
	switch {
	case c.Amount == nil && c.Refund == nil:
		return shell.Usagef("give an amount, or --refund")
	case (c.Amount != nil || c.Reference != nil) && shell.TextOf(c.Reference) == "":
		return shell.Usagef("give a --reference, such as the id of the payment")
	case c.Refund != nil:
		if err := checkID(*c.Refund, "grant", "grt_"); err != nil {
			return err
		}
	}
	if (c.Withdraw || c.Refund != nil) && c.Amount != nil && *c.Amount > 0 {
		*c.Amount = -*c.Amount
	}
	in.Amount, in.Reference, in.Refunds, in.Note = jsonIf(c.Amount != nil, c.Amount), shell.TextOf(c.Reference), shell.TextOf(c.Refund), c.Note
	if in.ExpiresAt, err = shell.Expiry(env, "--expires", c.Expires, time.Now()); err != nil {
		return err
	}
	return askBalance(ctx, &c.Flags, env, c.Balance, adminapi.CreateGrant.For(c.Balance), in, func(w io.Writer, g operator.Granted) error {
		line := grantLine(g.Grant)
		if g.Owed != nil && *g.Owed > 0 {
			line += fmt.Sprintf("\n! No grant covered %d of them, so the customer owes those.", *g.Owed)
		}
		if g.Repeated {
			line += "\n! This reference was granted before, so nothing was added."
		}
		_, err := fmt.Fprintln(w, line)
		return err
	})
}

type balanceRevokeCommand struct {
	balanceArgument
	Grant string `arg:"" help:"Id of the grant."`
	Note  string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run ends the grant and prints the balance.
func (c *balanceRevokeCommand) Run(ctx context.Context, env shell.Env) error {
	if err := checkID(c.Grant, "grant", "grt_"); err != nil {
		return err
	}
	return askBalance(ctx, &c.Flags, env, c.Balance, adminapi.RevokeGrant.For(c.Balance).For(c.Grant), adminapi.NoteRequest{Note: c.Note}, writeBalance)
}

type balanceClearCommand struct {
	balanceArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run ends all grants and prints the balance.
func (c *balanceClearCommand) Run(ctx context.Context, env shell.Env) error {
	return askBalance(ctx, &c.Flags, env, c.Balance, adminapi.ClearBalance.For(c.Balance), adminapi.NoteRequest{Note: c.Note}, writeBalance)
}
