package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/authapi"
	"sluice/node"
)

// operatorPatience is how long a call about accounts may take unless --timeout says otherwise: a change outlives an election.
const operatorPatience = 15 * time.Second

// manyKeysPatience is operatorPatience for all keys of an organization.
const manyKeysPatience = 3 * time.Minute

type userCommand struct {
	Create      userCreateCommand   `cmd:"" help:"Create an account, and print its one-time password."`
	List        userListCommand     `cmd:"" help:"List users, the oldest first."`
	Show        userShowCommand     `cmd:"" help:"Show a user and their organizations."`
	Disable     userDisableCommand  `cmd:"" help:"End a user's sessions. Refuse the user and the keys they created until the user is enabled again."`
	Enable      userEnableCommand   `cmd:"" help:"Enable a disabled user. Their keys work again; their old sessions do not."`
	SetPassword userPasswordCommand `cmd:"" help:"Give a user a one-time password, and print it."`
	ResetCode   userResetCommand    `cmd:"" help:"Print a code with which a user can set a new password. The old password works until then."`
}

type orgCommand struct {
	List    orgListCommand `cmd:"" help:"List organizations, the oldest first."`
	SetPlan orgPlanCommand `cmd:"" help:"Set or remove an organization's plan."`
}

// userArgument is who a command is about.
type userArgument struct {
	User string `arg:"" help:"Id, user name or e-mail address."`
}

// path is the user's place in the admin API.
func (u userArgument) path(call string) (string, error) {
	// A path of dots would lead elsewhere, and no user has one for a name.
	if strings.Trim(u.User, ".") == "" {
		return "", usagef("%q is not a user", u.User)
	}
	return "/v1/users/" + url.PathEscape(u.User) + call, nil
}

type userCreateCommand struct {
	Username string `arg:"" help:"User name."`
	Email    string `arg:"" help:"E-mail address."`
	adminFlags
}

// Run creates the account.
func (c *userCreateCommand) Run(ctx context.Context, env environment) error {
	req := postRequest("/v1/users", node.UserRequest{Username: c.Username, Email: c.Email}, operatorPatience)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, made authapi.CreatedUser) error {
		_, err := fmt.Fprintf(w, "%s\n%s (%s, organization %s) signs in with it once, until %s, with new_password beside it\n",
			made.Password, made.Username, made.UserID, made.OrganizationID, made.ExpiresAt)
		return err
	})
}

type userListCommand struct {
	Search *string `placeholder:"TEXT" help:"Only users with this text in their id, name or e-mail address."`
	listFlags
}

// Run prints the users.
func (c *userListCommand) Run(ctx context.Context, env environment) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	return printList(ctx, &c.listFlags, env, "/v1/users", query, writeUserLine)
}

type userShowCommand struct {
	userArgument
	adminFlags
}

// Run prints the user.
func (c *userShowCommand) Run(ctx context.Context, env environment) error {
	path, err := c.path("")
	if err != nil {
		return err
	}
	return printAnswer(ctx, &c.adminFlags, env, getRequest(path, operatorPatience), writeUser)
}

func writeUser(w io.Writer, u authapi.OperatorUser) error {
	if err := writeUserLine(w, &u); err != nil {
		return err
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "ORGANIZATION\tROLE\tPERSONAL\tPLAN\tNAME")
	for _, o := range u.Organizations {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", o.ID, o.Role, yesNo(o.Personal), orDash(textOf(o.Plan)), o.Name)
	}
	return table.Flush()
}

func writeUserLine(w io.Writer, u *authapi.OperatorUser) error {
	since := func(at *string, word string) string {
		if at == nil {
			return ""
		}
		return ", " + word + " since " + *at
	}
	password := "with a password"
	if !u.HasPassword {
		password = "without a password"
	}
	_, err := fmt.Fprintf(w, "%s %s <%s>, made %s, %s%s%s\n", u.ID, orDash(u.Username), u.Email, u.CreatedAt, password,
		since(u.DisabledAt, "disabled"), since(u.DeletedAt, "deleted"))
	return err
}

// textOf is "" for null.
func textOf(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

type userDisableCommand struct {
	userArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminFlags
}

// Run disables the user.
func (c *userDisableCommand) Run(ctx context.Context, env environment) error {
	return c.setState(ctx, env, c.userArgument, "disable", c.Note)
}

type userEnableCommand struct {
	userArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log."`
	adminFlags
}

// Run enables the user.
func (c *userEnableCommand) Run(ctx context.Context, env environment) error {
	return c.setState(ctx, env, c.userArgument, "enable", c.Note)
}

func (f *adminFlags) setState(ctx context.Context, env environment, who userArgument, call, note string) error {
	path, err := who.path("/" + call)
	if err != nil {
		return err
	}
	req := postRequest(path, node.UserStateRequest{Note: note}, operatorPatience)
	return printAnswer(ctx, f, env, req, func(w io.Writer, user authapi.OperatorUser) error {
		_, err := fmt.Fprintf(w, "%s %s: %sd\n", user.ID, user.Username, call)
		return err
	})
}

type userPasswordCommand struct {
	userArgument
	UnlinkIdentities bool `help:"Unlink all identities at providers, such as Google, in the same step."`
	RevokeKeys       bool `help:"Revoke all API keys that the user made, in the same step."`
	adminFlags
}

// Run prints a new one-time password.
func (c *userPasswordCommand) Run(ctx context.Context, env environment) error {
	path, err := c.path("/password")
	if err != nil {
		return err
	}
	in := node.PasswordRequest{UnlinkIdentities: c.UnlinkIdentities, RevokeAPIKeys: c.RevokeKeys}
	return printAnswer(ctx, &c.adminFlags, env, postRequest(path, in, operatorPatience), func(w io.Writer, made authapi.OneTimePassword) error {
		fmt.Fprintf(w, "%s\n%s signs in with it once, until %s, with new_password beside it; all sessions have ended\n",
			made.Password, made.Username, made.ExpiresAt)
		return writeStanding(w, made.Stays)
	})
}

type userResetCommand struct {
	userArgument
	adminFlags
}

// Run prints a new reset code.
func (c *userResetCommand) Run(ctx context.Context, env environment) error {
	path, err := c.path("/reset-code")
	if err != nil {
		return err
	}
	return printAnswer(ctx, &c.adminFlags, env, postRequest(path, struct{}{}, operatorPatience), func(w io.Writer, made authapi.ResetCode) error {
		_, err := fmt.Fprintf(w, "%s\nsend it to %s; %s signs in with it once, until %s, with new_password beside it\n",
			made.Code, made.Email, made.Username, made.ExpiresAt)
		return err
	})
}

// writeStanding names what still opens an account after its password was replaced.
func writeStanding(w io.Writer, a authapi.StandingAccess) error {
	if len(a.Identities) > 0 {
		fmt.Fprintln(w, "these identities still sign in to the account; --unlink-identities unlinks them:")
		for _, i := range a.Identities {
			fmt.Fprintf(w, "  %s %s <%s>, linked %s\n", i.Provider, i.Subject, textOf(i.Email), i.CreatedAt)
		}
	}
	if len(a.APIKeys) > 0 {
		fmt.Fprintln(w, "these API keys that the user made still work; --revoke-keys revokes them:")
		for _, k := range a.APIKeys {
			fmt.Fprintf(w, "  %s %s in %s, made %s: %s\n", k.ID, k.Prefix, k.OrganizationID, k.CreatedAt, k.Name)
		}
	}
	if a.More {
		fmt.Fprintln(w, "there may be more keys")
	}
	return nil
}

type orgListCommand struct {
	Search *string `placeholder:"TEXT" help:"Only organizations with this text in their id or name."`
	listFlags
}

// Run prints the organizations.
func (c *orgListCommand) Run(ctx context.Context, env environment) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	return printList(ctx, &c.listFlags, env, "/v1/organizations", query, func(w io.Writer, o *authapi.OperatorOrganization) error {
		kind := ""
		if o.Personal {
			kind = ", personal"
		}
		if o.DeletedAt != nil {
			kind += ", deleted since " + *o.DeletedAt
		}
		_, err := fmt.Fprintf(w, "%s made %s, plan %s%s: %s\n", o.ID, o.CreatedAt, orDash(textOf(o.Plan)), kind, o.Name)
		return err
	})
}

// organizationPath is an organization's place in the admin API.
func organizationPath(id, call string) (string, error) {
	if strings.Trim(id, ".") == "" {
		return "", usagef("%q is not an organization", id)
	}
	return "/v1/organizations/" + url.PathEscape(id) + call, nil
}

type orgPlanCommand struct {
	Organization string `arg:"" help:"Id of the organization."`
	Plan         string `arg:"" optional:"" help:"Name of a plan in the configuration."`
	None         bool   `help:"Remove the plan, so that the layers' own limits apply."`
	adminFlags
}

// Run sets the plan.
func (c *orgPlanCommand) Run(ctx context.Context, env environment) error {
	if (c.Plan == "") != c.None {
		return usagef("give a plan, or --none")
	}
	path, err := organizationPath(c.Organization, "/plan")
	if err != nil {
		return err
	}
	req := postRequest(path, node.PlanRequest{Plan: &c.Plan}, operatorPatience)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, change authapi.PlanChange) error {
		_, err := fmt.Fprintf(w, "%s: plan %s\n", change.OrganizationID, orDash(textOf(change.Plan)))
		return err
	})
}

type clusterRotateCommand struct {
	adminFlags
}

// Run replaces the signing key.
func (c *clusterRotateCommand) Run(ctx context.Context, env environment) error {
	req := postRequest("/v1/cluster/rotate-signing-key", struct{}{}, operatorPatience)
	return printAnswer(ctx, &c.adminFlags, env, req, func(w io.Writer, key authapi.RotatedKey) error {
		_, err := fmt.Fprintf(w, "%s (%s) signs from %s; tokens of the key before it verify until they end\n", key.ID, key.Algorithm, key.SignsFrom)
		return err
	})
}

type auditCommand struct {
	Organization string `placeholder:"ID" help:"Only this organization's events (default: all events, including those without an organization)."`
	Event        string `placeholder:"NAME" help:"One event, or a group of them like 'user.*'."`
	Actor        string `placeholder:"ID" help:"Id of a user or a key."`
	Subject      string `placeholder:"ID" help:"Id of what was changed or asked for."`
	Request      string `placeholder:"ID" help:"Request id, as shown in the answer. Also finds each client's last refused requests, including rate-limited ones."`
	Result       string `placeholder:"RESULT" help:"success, failure or denied."`
	Since        string `placeholder:"TIME" help:"Start time, inclusive: RFC 3339, or an age such as 10m or 3d."`
	Until        string `placeholder:"TIME" help:"End time, exclusive, in the same form as --since."`
	listFlags
}

// Run prints events, the newest first. As JSON it is a line each, so that a long list can be read as it comes.
func (c *auditCommand) Run(ctx context.Context, env environment) error {
	query := url.Values{}
	for name, value := range map[string]string{
		"organization_id": c.Organization, "event": c.Event, "actor": c.Actor, "subject": c.Subject, "result": c.Result, "request_id": c.Request,
	} {
		if value != "" {
			query.Set(name, value)
		}
	}
	now := time.Now()
	for name, value := range map[string]string{"since": c.Since, "until": c.Until} {
		if value == "" {
			continue
		}
		at, err := moment("--"+name, value, now)
		if err != nil {
			return err
		}
		query.Set(name, at.Format(time.RFC3339Nano))
	}
	return printList(ctx, &c.listFlags, env, "/v1/audit", query, writeEvent)
}

func writeEvent(w io.Writer, e *authapi.AuditEntry) error {
	detail := ""
	for _, name := range slices.Sorted(maps.Keys(e.Detail)) {
		detail += fmt.Sprintf(" %s=%q", name, e.Detail[name])
	}
	_, err := fmt.Fprintf(w, "%s %s %s %s:%s -> %s:%s %s %s%s\n", e.At, e.Result, e.Event, e.Actor.Type, orDash(textOf(e.Actor.ID)),
		e.Subject.Type, orDash(textOf(e.Subject.ID)), orDash(textOf(e.OrganizationID)), orDash(textOf(e.IP)), detail)
	return err
}
