package accountcli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"

	"sluice/authapi/account/organization"
	"sluice/authapi/billing/owner"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// OwnerCommand is `sluice owner`.
type OwnerCommand struct {
	List   ownerListCommand   `cmd:"" help:"List an organization's owners, by id."`
	Show   ownerShowCommand   `cmd:"" help:"Show an owner and what is left of its quotas."`
	Set    ownerSetCommand    `cmd:"" help:"Change an owner, or create it. What you leave out stays as it is."`
	Delete ownerDeleteCommand `cmd:"" help:"Revoke an owner's keys, and erase all but its billing day and its counts."`
}

// ownersOrganization is the organization whose owners a command is about.
type ownersOrganization struct {
	Organization *string `arg:"" optional:"" help:"Id or name of the organization. The default is the one in which 'sluice key create' creates keys."`
}

// amongOwners is callFlags.in for an organization that may be left out. It then chooses the caller and the organization as the
// key commands do.
func (f *callFlags) amongOwners(ctx context.Context, env shell.Env, given *string, fn func(context.Context, call) error) error {
	if given != nil {
		return f.in(ctx, env, adminclient.OperatorFirst, *given, fn)
	}
	return f.with(ctx, env, adminclient.UserFirst, func(ctx context.Context, at call) error {
		own, err := at.Organization(ctx, "")
		if err != nil {
			return err
		}
		at.org = cmp.Or(own, operator.DefaultOrgID)
		return fn(ctx, at)
	})
}

// ownerArguments are the owner that a command is about.
type ownerArguments struct {
	ownersOrganization
	Owner *string `arg:"" optional:"" help:"Id of the owner, as set on its keys (required)."`
}

// resolve takes a single argument for the owner, and checks the owner's id.
func (o *ownerArguments) resolve() error {
	if o.Owner == nil {
		const missing = "the owner is missing: give OWNER, or ORGANIZATION OWNER"
		if o.Organization == nil {
			return shell.Usagef(missing)
		}
		if hint := organizationHint(*o.Organization); hint != "" {
			return shell.Usagef("%s%s", missing, hint)
		}
		o.Organization, o.Owner = nil, o.Organization
	}
	if wrong := organization.CheckOwner(*o.Owner); wrong != "" {
		return shell.Usagef("the owner %s", wrong)
	}
	return nil
}

// organizationHint returns the end of a message about an owner whose id looks like an organization's, and otherwise "".
func organizationHint(id string) string {
	if !strings.HasPrefix(id, "org_") {
		return ""
	}
	return "; to suspend the organization, an operator runs `sluice org disable " + id + "`, and `sluice org enable` undoes that"
}

type ownerListCommand struct {
	ownersOrganization
	Search   *string `placeholder:"TEXT" help:"Only owners with this text in their id or name."`
	Plan     string  `placeholder:"NAME" help:"Only owners with this plan; none for those without one."`
	Disabled bool    `help:"Only disabled owners."`
	limitFlag
	callFlags
}

// Run prints the owners.
func (c *ownerListCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	if c.Plan != "" {
		query.Set("plan", c.Plan)
	}
	if c.Disabled {
		query.Set("enabled", "false")
	}
	return c.amongOwners(ctx, env, c.Organization, func(ctx context.Context, at call) error {
		list := at.Choose(publicListOwners.For(at.org), adminapi.ListOwners.Endpoint.For(at.org))
		return showList(ctx, at, list, query, c.Limit, writeOwnerLine)
	})
}

func writeOwnerLine(w io.Writer, o *owner.Summary) error {
	line := o.Owner
	if o.Name != nil {
		line += " (" + *o.Name + ")"
	}
	line += ": plan " + shell.OrDash(shell.TextOf(o.Plan))
	if !o.Enabled {
		line += ", disabled"
	}
	if o.AnchorDay != nil {
		line += fmt.Sprint(", anchor day ", *o.AnchorDay)
	}
	if o.TimeZone != nil {
		line += ", time zone " + *o.TimeZone
	}
	if len(o.Overrides) > 0 {
		line += ", overrides " + owner.DescribeOverrides(o.Overrides)
	}
	_, err := fmt.Fprintln(w, line)
	return err
}

func writeOwner(w io.Writer, o owner.Detail) error {
	if err := writeOwnerLine(w, &o.Summary); err != nil {
		return err
	}
	for name, value := range o.Metadata.All() {
		fmt.Fprintf(w, "metadata %s: %q\n", name, value)
	}
	if len(o.Quotas) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "POLICY\tROUTE\tLIMIT\tREMAINING\tRESET")
	for _, q := range o.Quotas {
		fmt.Fprintf(table, "%s\t%s\t%d\t%d\t%s\n", q.Policy, shell.OrDash(shell.TextOf(q.Route)), q.Limit, q.Remaining, q.ResetAt)
	}
	return table.Flush()
}

type ownerShowCommand struct {
	ownerArguments
	callFlags
}

// Run prints the owner.
func (c *ownerShowCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.resolve(); err != nil {
		return err
	}
	return c.amongOwners(ctx, env, c.Organization, func(ctx context.Context, at call) error {
		to := at.Choose(publicGetOwner.For(at.org).For(*c.Owner), adminapi.GetOwner.Endpoint.For(at.org).For(*c.Owner))
		return show(ctx, at, to, nil, writeOwner)
	})
}

type ownerSetCommand struct {
	ownerArguments
	Name      *string           `placeholder:"TEXT" help:"Display name."`
	Plan      *string           `placeholder:"NAME" help:"Plan that applies instead of the organization's."`
	Enable    bool              `xor:"switch" help:"Accept the owner's keys again."`
	Disable   bool              `xor:"switch" help:"Refuse the owner's current and future keys."`
	AnchorDay *int64            `placeholder:"DAY" help:"Day on which the owner's month begins (1 to 31)."`
	TimeZone  *string           `placeholder:"ZONE" help:"Time zone in which the owner's days begin, such as Europe/Berlin."`
	Metadata  map[string]string `placeholder:"NAME=VALUE" mapsep:"none" help:"Set one metadata entry. Repeat it for more."`
	Override  []string          `placeholder:"POLICY=LIMIT" help:"Replace a policy's limit. Repeat it for more. The overrides of other policies stay, unless you add --clear overrides."`
	Until     *string           `placeholder:"TIME" help:"When these overrides expire: RFC 3339, a date in UTC, or a duration such as 30d (default: never)."`
	Clear     []string          `placeholder:"FIELD" help:"Remove name, plan, anchor-day, time-zone, metadata or overrides."`
	Note      string            `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	callFlags
}

// fields returns what the flags change, except --override.
func (c *ownerSetCommand) fields() (f owner.Fields, err error) {
	f = owner.Fields{
		Name: jsonIf(c.Name != nil, c.Name), Plan: jsonIf(c.Plan != nil, c.Plan), Enabled: jsonIf(c.Enable || c.Disable, c.Enable),
		AnchorDay: jsonIf(c.AnchorDay != nil, c.AnchorDay), TimeZone: jsonIf(c.TimeZone != nil, c.TimeZone),
		MetadataPatch: jsonIf(len(c.Metadata) > 0, c.Metadata),
	}
	clearable := map[string]*json.RawMessage{
		"name": &f.Name, "plan": &f.Plan, "anchor-day": &f.AnchorDay, "time-zone": &f.TimeZone, "metadata": &f.Metadata, "overrides": &f.Overrides,
	}
	for _, name := range c.Clear {
		switch field := clearable[name]; {
		case field == nil:
			return f, shell.Usagef("--clear: want one of %s, not %q", strings.Join(slices.Sorted(maps.Keys(clearable)), ", "), name)
		case *field != nil:
			return f, shell.Usagef("--clear: another flag changes %s too", name)
		default:
			*field = json.RawMessage("null")
		}
	}
	return f, nil
}

// withOtherOverrides adds the owner's overrides of other policies, because the API replaces the whole list.
func (c *ownerSetCommand) withOtherOverrides(ctx context.Context, at call, given []owner.Override) ([]owner.Override, error) {
	if slices.Contains(c.Clear, "overrides") {
		return given, nil
	}
	var present owner.Detail
	from := at.Choose(publicGetOwner.For(at.org).For(*c.Owner), adminapi.GetOwner.Endpoint.For(at.org).For(*c.Owner))
	err := at.Do(ctx, from, nil, nil, &present)
	if p, ok := errors.AsType[*web.AdminProblem](err); ok && p.Status == http.StatusNotFound {
		return given, nil
	}
	replaced := func(o owner.Override) bool {
		return slices.ContainsFunc(given, func(g owner.Override) bool { return g.Policy == o.Policy })
	}
	return slices.Concat(slices.DeleteFunc(present.Overrides, replaced), given), err
}

// jsonIf returns the value of a flag as JSON, or nil if the flag was not given.
func jsonIf(given bool, value any) json.RawMessage {
	if !given {
		return nil
	}
	text, _ := json.Marshal(value) // texts and numbers cannot fail
	return text
}

// Run changes the owner and prints it.
func (c *ownerSetCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.resolve(); err != nil {
		return err
	}
	overrides, err := parseOverrides(env, c.Override, c.Until)
	if err != nil {
		return err
	}
	fields, err := c.fields()
	if err != nil {
		return err
	}
	in := adminapi.OwnerRequest{Fields: fields, NoteRequest: adminapi.NoteRequest{Note: c.Note}}
	return c.amongOwners(ctx, env, c.Organization, func(ctx context.Context, at call) error {
		if err := at.CheckNote(c.Note); err != nil {
			return err
		}
		if len(overrides) > 0 {
			all, err := c.withOtherOverrides(ctx, at, overrides)
			if err != nil {
				return err
			}
			in.Overrides = jsonIf(true, all)
		}
		to := at.Choose(publicUpdateOwner.For(at.org).For(*c.Owner), adminapi.UpdateOwner.Endpoint.For(at.org).For(*c.Owner))
		if err := show(ctx, at, to, in, writeOwner); err != nil {
			return err
		}
		if !at.HasWarned() && at.userFindsNoKeys(ctx, *c.Owner) {
			at.warnOfNoKeys(*c.Owner)
		}
		return nil
	})
}

// userFindsNoKeys reports whether the caller is a signed-in user, and the owner has no keys. A node says that only to operators and sellers.
func (at call) userFindsNoKeys(ctx context.Context, id string) bool {
	if !at.Public || at.Key != "" {
		return false
	}
	var page operator.Page[struct{}]
	err := at.Do(ctx, publicListKeys, url.Values{"organization_id": {at.org}, "owner": {id}, "limit": {"1"}}, nil, &page)
	return err == nil && len(page.Data) == 0 && page.NextCursor == nil
}

func (at call) warnOfNoKeys(id string) {
	at.Warn(fmt.Sprintf("%s: this owner has no keys in the organization %s, so no key is affected%s", id, at.org, organizationHint(id)))
}

type ownerDeleteCommand struct {
	ownerArguments
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	callFlags
}

// Run names the owner's money, and deletes the owner.
func (c *ownerDeleteCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.resolve(); err != nil {
		return err
	}
	return c.amongOwners(ctx, env, c.Organization, func(ctx context.Context, at call) error {
		if !at.Public || env.Terminal { // the search would spend the limit that a script needs for its deletions
			findMoney(ctx, at.Client, func(ctx context.Context, m *money) error { return m.addOwner(ctx, at.org, *c.Owner) }).warn(env)
		}
		to := at.Choose(publicDeleteOwner.For(at.org).For(*c.Owner), adminapi.DeleteOwner.Endpoint.For(at.org).For(*c.Owner))
		if err := at.Confirm(ctx, fmt.Sprintf("This revokes all keys of the owner %s in %s.\nDelete the owner?", *c.Owner, at.org)); err != nil {
			return err
		}
		hadNoKeys := at.userFindsNoKeys(ctx, *c.Owner)
		if err := at.sendRemoval(ctx, to, c.Note); err != nil {
			return err
		}
		if hadNoKeys && !at.HasWarned() {
			at.warnOfNoKeys(*c.Owner)
		}
		if at.HasWarned() { // the warning says that no key was revoked
			return at.printRemoved(*c.Owner, ": deleted")
		}
		if err := at.printRemoved(*c.Owner, ": deleted; its keys are revoked"); err != nil {
			return err
		}
		at.Tell("all keys of the owner %s in %s are revoked", *c.Owner, at.org)
		return nil
	})
}
