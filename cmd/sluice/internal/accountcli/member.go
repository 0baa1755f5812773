package accountcli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strings"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// MemberCommand is `sluice member`.
type MemberCommand struct {
	List    memberListCommand   `cmd:"" help:"List an organization's members."`
	Add     memberAddCommand    `cmd:"" help:"Add a user to an organization. Outside sellers, or with an e-mail address, members can only invite the user."`
	SetRole memberRoleCommand   `cmd:"" help:"Give a member another role."`
	Remove  memberRemoveCommand `cmd:"" help:"Remove a member from an organization, or leave it."`
}

// member is a member from either listener.
type member struct {
	operator.Member
	Status       string `json:"status"`
	InvitedEmail string `json:"invited_email"`
	MailSent     *bool  `json:"mail_sent,omitempty"`
}

func writeMember(w io.Writer, m *member) error {
	role := m.Role
	if m.Status == "invited" {
		role = "invited as " + role
	}
	if m.InvitedEmail != "" {
		role += " (invited address: " + m.InvitedEmail + ")"
	}
	switch {
	case m.MailSent == nil:
	case *m.MailSent:
		role += "; the mail is on its way"
	default:
		role += ", but no mail was sent: tell the person yourself, or invite again later"
	}
	if m.UserID == "" { // invited by address
		_, err := fmt.Fprintln(w, role)
		return err
	}
	_, err := fmt.Fprintf(w, "%s %s: %s\n", m.UserID, m.Username, role)
	return err
}

// memberArguments are the member that a command is about.
type memberArguments struct {
	orgArgument
	User string `arg:"" help:"Id or name of the user."`
}

// userID matches a whole id. A user name may also begin with usr_.
var userID = regexp.MustCompile(`^usr_[0-9a-z]{26}$`)

// isAddress reports whether a text can only be an e-mail address, because ids and user names have no "@".
func isAddress(user string) bool { return strings.Contains(user, "@") }

// find returns the user's id. For a member, it looks a name up in the organization's list of members or of invitations.
func (a memberArguments) find(ctx context.Context, at call, list adminapi.Endpoint) (id string, err error) {
	if userID.MatchString(a.User) {
		return a.User, nil
	}
	if !at.Public {
		if err := adminclient.CheckName(a.User, "a user"); err != nil {
			return "", err
		}
		user, err := adminclient.Call(ctx, at.Client, adminapi.GetUser.For(a.User), nil)
		return user.ID, err
	}
	_, err = adminclient.EachListed(ctx, at.Client, list.For(at.org), url.Values{}, adminclient.MaxListed, func(m *member) error {
		if strings.EqualFold(m.Username, a.User) {
			id = m.UserID
		}
		return nil
	})
	if err == nil && id == "" {
		err = fmt.Errorf("the user %q was not found in %s: see `sluice member list` and `sluice invitation list`", a.User, at.org)
	}
	return id, err
}

// named is find for the calls about members. The operators' listener gets the name as it was typed, because it decides whether an
// address proves who its account is.
func (a memberArguments) named(ctx context.Context, at call) (string, error) {
	if !at.Public {
		return a.User, adminclient.CheckName(a.User, "a user")
	}
	return a.find(ctx, at, publicListMembers)
}

// userField returns the field of a body that takes this id or name of a user.
func (at call) userField(user string) string {
	switch {
	case !at.Public:
		return "user"
	case userID.MatchString(user):
		return "user_id"
	}
	return "username"
}

type memberListCommand struct {
	orgArgument
	limitFlag
	callFlags
}

// Run prints the members.
func (c *memberListCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.OperatorFirst, c.Organization, func(ctx context.Context, at call) error {
		list := at.Choose(publicListMembers.For(at.org), adminapi.ListMembers.Endpoint.For(at.org))
		return showList(ctx, at, list, url.Values{}, c.Limit, writeMember)
	})
}

type memberAddCommand struct {
	memberArguments
	Role string `default:"member" help:"owner, admin, member or viewer."`
	changeFlags
}

// Run adds or invites the user.
func (c *memberAddCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		to := at.Choose(publicAddMember.For(at.org), adminapi.AddOrgMember.Endpoint.For(at.org))
		field := at.userField(c.User)
		if at.Public && isAddress(c.User) {
			field = "email"
		}
		return change(ctx, at, to, map[string]string{field: c.User, "role": c.Role}, c.Note, writeMember)
	})
}

type memberRoleCommand struct {
	memberArguments
	Role string `arg:"" help:"owner, admin, member or viewer."`
	changeFlags
}

// Run changes the role.
func (c *memberRoleCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		user, err := c.named(ctx, at)
		if err != nil {
			return err
		}
		to := at.Choose(publicUpdateMember.For(at.org).For(user), adminapi.UpdateOrgMember.Endpoint.For(at.org).For(user))
		return change(ctx, at, to, map[string]string{"role": c.Role}, c.Note, writeMember)
	})
}

type memberRemoveCommand struct {
	memberArguments
	changeFlags
}

// Run removes the member.
func (c *memberRemoveCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		user, err := c.named(ctx, at)
		if err != nil {
			return err
		}
		to := at.Choose(publicRemoveMember.For(at.org).For(user), adminapi.RemoveOrgMember.Endpoint.For(at.org).For(user))
		return at.remove(ctx, to, c.Note, user, ": removed")
	})
}
