package limitcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"sluice/authapi/edge/refusal"
	"sluice/authapi/operator/explain"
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

// Run prints what the subject's next request gets, its limits and its last refusals.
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
	writeSubject(w, withNames(a.Subject))
	if len(a.RefusingNodes) > 0 {
		fmt.Fprintf(w, "! every request with a credential gets a 503 at %s: `sluice cluster status` says why\n", strings.Join(a.RefusingNodes, ", "))
	}
	if a.Next != nil {
		if closed := usedUp(&a); a.Next.Passes && len(closed) > 0 { // no node remembers a request that needs them
			fmt.Fprintf(w, "requests that need %s are refused\n", strings.Join(closed, " or "))
		}
		writePrediction(w, &a, "the next request", a.Next)
	}
	for _, p := range a.OtherPredictions {
		writePrediction(w, &a, "another request", &p)
	}
	for _, route := range slices.Sorted(maps.Keys(a.UpstreamRefusals)) {
		fmt.Fprintf(w, "the upstream of route %s has responded with 429 to %d of the latest requests\n", route, a.UpstreamRefusals[route])
	}
	writeBalances(w, &a, true)
	for _, l := range a.Limits {
		used := adminapi.Units(math.Round(l.Used * 1000))
		burst := ""
		if l.Burst > 0 && l.Burst != l.Limit {
			burst = fmt.Sprintf(" of a burst of %d", l.Burst)
		}
		fmt.Fprintf(w, "policy %s: %v of %d used, %d left%s; %s\n", counterName(&l), used, l.Limit, l.Remaining, burst, outlook(&a, &l))
		writeDebt(w, a.Subject, &l)
	}
	for _, s := range a.Slots {
		fmt.Fprintf(w, "policy %s: %s\n", policyName(s.Policy, s.Route), slotsText(&a, s))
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
		reason := cmp.Or(r.Detail, r.Code)
		if r.IsCut() {
			reason = "admitted and then cut off: " + reason
		}
		rows = append(rows, []string{r.At, r.RequestID, r.Address, strconv.Itoa(r.Status), strings.TrimSpace(r.Policy + " " + r.Values), reason})
	}
	fmt.Fprintln(w, "\nearlier refusals:")
	return shell.WriteRows(w, rows)
}

// usedUp returns the policies of which the subject has too little left, at any route.
func usedUp(a *explain.Answer) (policies []string) {
	for _, l := range a.Limits {
		if l.Limit > 0 && !l.Shadow && l.Remaining < max(l.Cost, 1) {
			policies = append(policies, l.Policy)
		}
	}
	for _, b := range a.Balances {
		if b.ID != "" && b.Refusing != "" {
			policies = append(policies, b.Policy)
		}
	}
	for _, s := range a.Slots {
		if s.Limit > 0 && s.Refusing != "" {
			policies = append(policies, s.Policy)
		}
	}
	slices.Sort(policies)
	return slices.Compact(policies)
}

// withNames returns a subject for writeSubject, with a name beside each id.
func withNames(s explain.Subject) adminapi.LimitsSubject {
	out := adminapi.LimitsSubject{Kind: s.Kind, ID: withName(s.ID, s.Name), Note: s.Note}
	if s.SelfService != "" {
		out.Note = strings.TrimPrefix(s.Note+"; "+s.SelfService, "; ")
	}
	if s.OrganizationID != s.ID {
		out.OrganizationID = withName(s.OrganizationID, s.OrganizationName)
	}
	return out
}

// withName quotes the name, because a customer may have chosen it.
func withName(id, name string) string {
	if name == "" {
		return id
	}
	return id + " " + strconv.Quote(name)
}

// writePrediction prints a line that speaks for a whole request. The line begins with request.
func writePrediction(w io.Writer, a *explain.Answer, request string, p *explain.Prediction) {
	var parts []string
	if p.Method != "" {
		parts = append(parts, p.Method)
	}
	if p.Route != "" {
		parts = append(parts, "route "+p.Route)
	}
	if p.KeyID != "" && p.KeyID != a.Subject.ID {
		parts = append(parts, withName(p.KeyID, p.KeyName))
	}
	if p.Address != "" {
		parts = append(parts, "from "+p.Address)
	}
	if len(parts) > 0 {
		request += " (" + strings.Join(parts, ", ") + ")"
	}
	switch {
	case p.Passes && len(p.Unchecked) > 0:
		fmt.Fprintf(w, "%s may be refused by %s, which could not be checked; nothing else refuses it\n", request, strings.Join(p.Unchecked, " or "))
	case p.Passes:
		fmt.Fprintf(w, "%s passes now\n", request)
	case p.PassesAt != nil:
		fmt.Fprintf(w, "%s is refused by %s; it passes %s\n", request, strings.Join(p.RefusedBy, " and "), whenText(*p.PassesAt, a.At))
	case len(p.RefusedBy) > 0:
		fmt.Fprintf(w, "%s is refused by %s with %s: %s\n", request, strings.Join(p.RefusedBy, " and "), p.Code, p.Detail)
	default:
		fmt.Fprintf(w, "%s is refused with %s: %s\n", request, p.Code, p.Detail)
	}
}

// counterName names a limit's policy, and whose counter it is if the subject has several.
func counterName(l *explain.Limit) string {
	name := policyName(l.Policy, l.Route)
	if l.Values != "" {
		name += " for " + l.Values
	}
	if strings.HasPrefix(l.Source, "the key key_") {
		name += " of " + l.Source
	}
	return name
}

// writeDebt names a limit's debt, and the command that ends it. A debt keeps its units if the limit is lowered.
func writeDebt(w io.Writer, s explain.Subject, l *explain.Limit) {
	if l.Debt == 0 {
		return
	}
	subject := s.Exact()
	if key, ok := strings.CutPrefix(l.Source, "the key key_"); ok { // the subject is the key's owner
		subject = "key_" + key
	}
	command := "sluice limits reset " + shell.Quote(subject) + " --policy " + l.Policy
	if l.Route != "" {
		command += " --route " + shell.Quote(l.Route)
	}
	fmt.Fprintf(w, "  it has a debt of %d, which later windows pay off; an operator ends it with `%s`\n", l.Debt, command)
}

const noLeaderText = "no leader is known: a node that has spent its part refuses requests"

const notSpentText = "the next request does not spend it"

// outlook says what one limit does with the next request.
func outlook(a *explain.Answer, l *explain.Limit) string {
	switch {
	case l.Shadow:
		return "not enforced"
	case a.Subject.Rejected:
		return rejectionText(a.Subject.Kind)
	case a.Next != nil && !l.Applies:
		return notSpentText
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
	}
	room := "room"
	if l.Cost > 1 {
		room = fmt.Sprintf("room for a cost of %d", l.Cost)
	}
	switch {
	case l.NextPass == nil:
		return "it has no " + room + ": the limit is below the cost, or no node can decide"
	case l.NextPass.After(a.At):
		return "it has " + room + " " + whenText(*l.NextPass, a.At)
	}
	return "it has " + room
}

// writeBalances prints the balances that have refused a request, or else the others. The subject may never use those.
func writeBalances(w io.Writer, a *explain.Answer, refused bool) {
	for _, b := range a.Balances {
		if slices.ContainsFunc(a.Refusals, func(r refusal.Refusal) bool { return r.Policy == b.Policy }) == refused {
			fmt.Fprintf(w, "policy %s: %s\n", b.Policy, balanceText(a, b))
		}
	}
}

func balanceText(a *explain.Answer, b explain.Balance) string {
	if b.ID == "" {
		return "no balance exists; requests that spend it are refused"
	}
	text := fmt.Sprintf("a balance with %d left", b.Remaining)
	if b.Owed > 0 {
		text += fmt.Sprintf(", %d owed", b.Owed)
	}
	if b.Held > 0 {
		text += fmt.Sprintf(", %d held", b.Held)
	}
	if b.InDoubt > 0 {
		text += fmt.Sprintf(", %d in doubt", b.InDoubt)
	}
	switch {
	case a.Next != nil && !b.Applies:
		return text + "; " + notSpentText
	case b.Refusing != "":
		return fmt.Sprintf("%s; it does not cover a cost of %d", text, b.Cost)
	case b.Applies:
		return fmt.Sprintf("%s; it covers a cost of %d", text, b.Cost)
	}
	return text // without a request, the price is not known
}

func slotsText(a *explain.Answer, s explain.Slots) string {
	text := fmt.Sprintf("%d of %d slots taken", s.Taken, s.Limit)
	if s.InDoubt > 0 {
		text += fmt.Sprintf(", %d on nodes that do not respond", s.InDoubt)
	}
	switch {
	case s.Refusing != "":
		return text + "; it refuses requests that need a slot"
	case a.Next != nil && !s.Applies:
		return text + "; the next request needs no slot"
	}
	return text
}
