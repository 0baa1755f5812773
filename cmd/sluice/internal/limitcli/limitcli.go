// Package limitcli contains the commands about rate limits and the settings that define them: limits, settings, block and why.
//
// A change of the settings is shown before it is applied. It is refused if the settings have changed in the meantime.
package limitcli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/authapi/operator/explain"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
)

// LimitsCommand is `sluice limits`.
type LimitsCommand struct {
	Explain limitsExplainCommand `cmd:"" help:"Show a limit's counters on each node, the last refusal, and when the next request passes."`
	Reset   limitsResetCommand   `cmd:"" help:"Set a limit's counters back to zero on every node."`
	Restore limitsRestoreCommand `cmd:"" help:"Restore lost shares of rates, for example after a power loss. Limits can then be exceeded in the open windows. Without --yes, only show what would happen."`
	Free    limitsFreeCommand    `cmd:"" help:"Remove all buckets and debts of a customer who fills the memory, on every node. The customer's rates start again."`
}

// limitsTarget is whom a command is about.
type limitsTarget struct {
	Subject string `arg:"" help:"Id or name of a key, owner, user or organization, a key's prefix, an e-mail or IP address, the id of a refused request, owner:ORGANIZATION:OWNER, check:ORGANIZATION:KEY, descriptor:DOMAIN:KEY=VALUE, host:HOST, header:NAME=VALUE, path:NAME=VALUE, or a bucket's name. If you give an API key itself, it is hashed locally and never sent. '-' reads the subject from standard input."`
}

// query says it to a node. A key's secret stays here.
func (t *limitsTarget) query(env shell.Env, policy, route string) (adminapi.LimitsQuery, error) {
	subject, err := shell.Argument(env, t.Subject)
	if err != nil {
		return adminapi.LimitsQuery{}, err
	}
	if explain.IsSecret(subject) {
		hash := sha256.Sum256([]byte(subject))
		return adminapi.LimitsQuery{KeySHA256: hex.EncodeToString(hash[:]), Policy: policy, Route: route}, nil
	}
	return adminapi.LimitsQuery{Subject: subject, Policy: policy, Route: route}, nil
}

// operatorsQuery is query with the id in place of an organization's name, in a subject such as owner:ORGANIZATION:OWNER.
func (t *limitsTarget) operatorsQuery(ctx context.Context, env shell.Env, flags *adminclient.Flags, policy, route string) (adminapi.LimitsQuery, error) {
	query, err := t.query(env, policy, route)
	if parts := strings.SplitN(query.Subject, ":", 3); len(parts) == 3 && (parts[0] == "owner" || parts[0] == "check") {
		err = flags.ResolveOrganization(ctx, env, &parts[1])
		query.Subject = strings.Join(parts, ":")
	}
	return query, err
}

type limitsExplainCommand struct {
	limitsTarget
	Policy string `placeholder:"NAME" help:"Only this policy."`
	Route  string `placeholder:"NAME" help:"Only this route, for policies that count by route."`
	adminclient.Flags
}

// Run prints the explanation.
func (c *limitsExplainCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := c.operatorsQuery(ctx, env, &c.Flags, c.Policy, c.Route)
	if err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.ExplainLimits, query, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, out adminapi.LimitsExplained) error { return writeExplained(w, &out) })
}

type limitsResetCommand struct {
	limitsTarget
	Policy string `placeholder:"NAME" omitted:"all policies" help:"Only this policy."`
	Route  string `placeholder:"NAME" omitted:"all routes" help:"Only this route, for policies that count by route."`
	adminclient.Flags
}

// Run resets the limits and lists them.
func (c *limitsResetCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := c.operatorsQuery(ctx, env, &c.Flags, c.Policy, c.Route)
	if err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.ResetLimits, query, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, out adminapi.LimitsReset) error {
		writeSubject(w, out.Subject)
		for _, b := range out.Reset {
			fmt.Fprintf(w, "reset: %s, %s; bucket %s\n", policyName(b.Policy, b.Route), ruleText(b.Limit, b.WindowSeconds, b.Calendar, b.Algorithm, b.Burst), b.Bucket)
		}
		for _, note := range out.Notes {
			fmt.Fprintf(w, "! %s\n", note)
		}
		return nil
	})
}

// writeMatches lists the subjects that a text names, if there are several.
func writeMatches(w io.Writer, matches []explain.Match) {
	if len(matches) > 1 {
		fmt.Fprintln(w, "the subject has several matches, and the first is explained below:")
		for _, m := range matches {
			fmt.Fprintf(w, "  %s\n", m)
		}
		fmt.Fprintln(w)
	}
}

func writeSubject(w io.Writer, s adminapi.LimitsSubject) {
	fmt.Fprintf(w, "%s %s", s.Kind, s.ID)
	if s.OrganizationID != "" && s.OrganizationID != s.ID {
		fmt.Fprintf(w, " of %s", s.OrganizationID)
	}
	fmt.Fprintln(w)
	if s.Note != "" {
		fmt.Fprintf(w, "! %s\n", s.Note)
	}
}

// rejectionText says why a rejected subject of this kind gets no request through.
func rejectionText(kind string) string {
	if kind == "address" {
		return "the address is blocked"
	}
	return "the credential is not accepted"
}

func policyName(policy, route string) string {
	policy = cmp.Or(policy, "(unknown policy)")
	if route != "" {
		return policy + " on route " + route
	}
	return policy
}

func ruleText(limit, seconds int64, calendar, algorithm string, burst int64) string {
	if calendar != "" {
		return fmt.Sprintf("%d a %s", limit, calendar)
	}
	text := fmt.Sprintf("%d in %v, %s", limit, tomlfile.Duration(time.Duration(seconds)*time.Second), algorithm)
	if burst > 0 {
		text += fmt.Sprintf(" of %d", burst)
	}
	return text
}

func writeExplained(w io.Writer, e *adminapi.LimitsExplained) error {
	writeMatches(w, e.Matches)
	writeSubject(w, e.Subject)
	if len(e.Policies)+len(e.Slots)+len(e.Balances) == 0 {
		fmt.Fprintln(w, "no limit applies")
	}
	for i := range e.Policies {
		fmt.Fprintln(w)
		if err := writePolicy(w, &e.Policies[i], e.At, &e.Subject); err != nil {
			return err
		}
	}
	for _, s := range e.Slots {
		fmt.Fprintf(w, "\npolicy %s: at most %d requests at the same time\n", policyName(s.Policy, s.Route), s.Limit)
	}
	for _, b := range e.Balances {
		fmt.Fprintf(w, "\npolicy %s: a balance with about %d left; see sluice balance show %s\n", b.Policy, b.Remaining, b.ID)
	}
	if len(e.Subject.Others) > 0 {
		fmt.Fprintf(w, "\nnot shown, because their counters also depend on something else: %s\n", strings.Join(e.Subject.Others, ", "))
	}
	return nil
}

func writePolicy(w io.Writer, p *adminapi.PolicyExplained, now time.Time, of *adminapi.LimitsSubject) error {
	fmt.Fprintf(w, "policy %s: %s", policyName(p.Policy, p.Route), ruleText(p.Limit, p.WindowSeconds, p.Calendar, p.Algorithm, p.Burst))
	if p.Source != "" {
		fmt.Fprintf(w, " (%s)", p.Source)
	}
	if p.Shadow {
		fmt.Fprint(w, "; shadow, never enforced")
	}
	if p.Shared {
		fmt.Fprint(w, "; shared with other callers")
	}
	fmt.Fprintf(w, "\nbucket %s", p.Bucket)
	if p.Generation != 0 {
		fmt.Fprintf(w, ", reset at log entry %d", p.Generation)
	}
	fmt.Fprintln(w)
	if p.WindowEnd.IsZero() {
		fmt.Fprintln(w, "no node has reported its counters")
	} else {
		fmt.Fprintf(w, "window %s to %s: %v used, %d left", clockText(p.WindowBegin, p.WindowSeconds), clockText(p.WindowEnd, p.WindowSeconds), p.Used, p.Remaining)
		if p.Quota != nil && p.Quota.InDoubt > 0 {
			fmt.Fprintf(w, ", %d in doubt", p.Quota.InDoubt)
		}
		if p.Debt > 0 {
			fmt.Fprintf(w, ", a debt of %d", p.Debt)
		}
		if p.UsedBefore != 0 {
			fmt.Fprintf(w, " (%v used in the window before)", p.UsedBefore)
		}
		if !p.Complete {
			fmt.Fprint(w, ", on the nodes that answered")
		}
		fmt.Fprintln(w)
		switch {
		case of.Rejected:
			fmt.Fprintln(w, "no request passes:", rejectionText(of.Kind))
		case p.Limit == 0:
			fmt.Fprintln(w, "the limit is 0: nothing ever passes")
		case p.Rate != nil && p.Rate.Detail != "":
			fmt.Fprintf(w, "refused because %s (%s)\n", p.Rate.Detail, p.Rate.Refusing)
			if p.NextPass != nil {
				fmt.Fprintln(w, nextText(p.NextPass, now))
			}
		case p.Quota != nil && p.Quota.Refusing == explain.Silent:
			fmt.Fprintln(w, "no request passes now: nodes that do not answer hold the last units")
		case p.Quota != nil && p.Quota.Refusing == explain.Held:
			fmt.Fprintln(w, "no request passes now: running requests hold the last units")
		case p.Quota != nil && p.Quota.Refusing == explain.NoLeader:
			fmt.Fprintln(w, noLeaderText)
		case p.Quota != nil && p.Quota.Refusing == explain.NoRoom:
			fmt.Fprintln(w, "units are left, but a node had no capacity to count this quota")
		case p.Hold > 0:
			fmt.Fprintf(w, "with a hold of %d, %s\n", p.Hold, nextText(p.NextPass, now))
		default:
			fmt.Fprintln(w, nextText(p.NextPass, now))
		}
	}
	label := nodeLabels(p.Nodes)
	if r := p.LastRefusal; r != nil {
		fmt.Fprintf(w, "last refused %s ago by %s: %s (%s)", agoText(now.Sub(r.At)), label(r.Node), r.Detail, r.Reason)
		if r.RequestID != "" {
			fmt.Fprintf(w, "; request %s", r.RequestID)
		}
		fmt.Fprintln(w)
	}
	writeTable := writeShares
	if p.Quota != nil {
		writeTable = writeAllowances
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	writeTable(table, p.Nodes)
	if err := table.Flush(); err != nil {
		return err
	}
	for _, n := range p.Nodes {
		writeNodeNotes(w, &n, label)
	}
	if p.Quota != nil {
		for _, d := range p.Quota.Doubts {
			fmt.Fprintf(w, "! %d in doubt: %s (%s)\n", d.Units, d.Detail, d.Cause)
		}
	}
	if p.Rate != nil && p.Rate.Detail == "" {
		for _, d := range p.Rate.Missing {
			fmt.Fprintf(w, "! %s (%s)\n", d.Detail, d.Cause)
		}
	}
	return nil
}

// writeAllowances writes the table of a quota.
func writeAllowances(table io.Writer, nodes []adminapi.NodeExplained) {
	fmt.Fprintln(table, "NODE\tNAME\tALLOWANCE\tUNREPORTED")
	for _, n := range nodes {
		if !n.Answered {
			fmt.Fprintf(table, "%s\t%s\t?\t?\n", n.Node, shell.OrDash(n.Name))
			continue
		}
		fmt.Fprintf(table, "%s\t%s\t%v\t%v\n", n.Node, shell.OrDash(n.Name), n.Room, n.Used)
	}
}

// writeShares writes the table of a rate.
func writeShares(table io.Writer, nodes []adminapi.NodeExplained) {
	fmt.Fprintln(table, "NODE\tNAME\tSHARE\tSPENT\tGIVEN\tRECEIVED\tCHARGE\tROOM")
	for _, n := range nodes {
		if !n.Answered {
			fmt.Fprintf(table, "%s\t%s\t?\t?\t?\t?\t?\t?\n", n.Node, shell.OrDash(n.Name))
			continue
		}
		fmt.Fprintf(table, "%s\t%s\t%v\t%v\t%v\t%v\t%v\t%v\n", n.Node, shell.OrDash(n.Name), n.Share, n.Used, n.Given, n.Received, n.Charge, n.Room)
	}
}

// nodeLabels calls nodes by their names where these are told apart by them, or else by their ids.
func nodeLabels(nodes []adminapi.NodeExplained) func(id string) string {
	count := map[string]int{}
	names := map[string]string{}
	for _, n := range nodes {
		count[n.Name]++
		names[n.Node] = n.Name
	}
	return func(id string) string {
		if name := names[id]; name != "" && count[name] == 1 {
			return name
		}
		return id
	}
}

// writeNodeNotes says what a row of the table cannot.
func writeNodeNotes(w io.Writer, n *adminapi.NodeExplained, label func(id string) string) {
	name := label(n.Node)
	if !n.Answered {
		fmt.Fprintf(w, "! %s does not answer: %s\n", name, n.Error)
		return
	}
	if n.Undecided != "" {
		fmt.Fprintf(w, "! %s cannot decide requests now: %s\n", name, n.Undecided)
	}
	if n.Lost {
		fmt.Fprintf(w, "! %s holds no share in this window: what it did before its last start is not known\n", name)
	}
	if n.Overflow {
		fmt.Fprintf(w, "! %s counts other buckets together with this one: its memory for counters is full\n", name)
	}
	for _, t := range n.Transfers {
		if t.Direction == "to" {
			fmt.Fprintf(w, "%s lent %v to %s\n", name, t.Units, label(t.Peer))
		}
	}
	if a := n.Ask; a != nil {
		fmt.Fprintf(w, "%s asked %s %d ms ago; %d requests wait for %v\n", name, label(a.Peer), a.AgeMillis, a.Waiting, a.Units)
	}
	for _, b := range n.Beliefs {
		if b.Silent {
			fmt.Fprintf(w, "! %s gets no answers from %s\n", name, label(b.Peer))
		}
	}
}

func nextText(next *time.Time, now time.Time) string {
	switch {
	case next == nil:
		return "no request passes: the limit is below the cost, or no node can decide"
	case !next.After(now):
		return "the next request passes now"
	}
	return "the next request passes " + whenText(*next, now)
}

func whenText(next, now time.Time) string {
	if next.Sub(now) >= 24*time.Hour {
		return "at " + next.Format(time.DateTime)
	}
	return fmt.Sprintf("at %s, in %s", next.Format("15:04:05.000"), agoText(next.Sub(now)))
}

// clockText leaves the day out where windows are short.
func clockText(t time.Time, seconds int64) string {
	if seconds < 12*60*60 {
		return t.Format("15:04:05")
	}
	return t.Format("2006-01-02 15:04:05")
}

func agoText(d time.Duration) string {
	if d = max(d, 0); d < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(100 * time.Millisecond).String()
}
