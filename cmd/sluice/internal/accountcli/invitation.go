package accountcli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// InvitationCommand is `sluice invitation`.
type InvitationCommand struct {
	List     invitationListCommand     `cmd:"" help:"List the invitations that you have received, or that an organization has sent."`
	Accept   invitationAcceptCommand   `cmd:"" help:"Join an organization that has invited you."`
	Decline  invitationDeclineCommand  `cmd:"" help:"Decline an invitation."`
	Withdraw invitationWithdrawCommand `cmd:"" help:"Withdraw an invitation that 'sluice member add' has sent."`
}

type invitation struct {
	operator.Member
	OrganizationID   string `json:"organization_id"`
	OrganizationName string `json:"organization_name"`
	ExpiresAt        string `json:"expires_at"`
	SenderEmail      string `json:"sender_email"`
	EndedReason      string `json:"ended_reason"`
}

func writeInvitation(w io.Writer, i *invitation) error {
	verb, detail := "invites", "until "+i.ExpiresAt
	if i.EndedReason != "" {
		verb, detail = "had invited", "(ended, "+i.EndedReason+")"
	}
	if i.SenderEmail != "" {
		detail += " from " + i.SenderEmail
	}
	_, err := fmt.Fprintf(w, "%s %s %s as %s %s: %s\n", i.OrganizationID, verb, cmp.Or(i.Username, i.Email), i.Role, detail, i.OrganizationName)
	return err
}

// inviter returns the id of the organization with this id or name that has invited the caller.
func inviter(ctx context.Context, at call, given string) (string, error) {
	if strings.HasPrefix(given, "org_") {
		return given, nil
	}
	var ids []string
	_, err := adminclient.EachListed(ctx, at.Client, publicMyInvitations, url.Values{}, adminclient.MaxListed, func(i *invitation) error {
		if i.OrganizationName == given {
			ids = append(ids, i.OrganizationID)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	if len(ids) != 1 {
		return "", fmt.Errorf("%d organizations named %q have invited you: give an id from `sluice invitation list`", len(ids), given)
	}
	return ids[0], nil
}

type invitationListCommand struct {
	Organization string `arg:"" optional:"" help:"Id or name of the organization that has sent the invitations."`
	limitFlag
	callFlags
}

// Run prints the invitations.
func (c *invitationListCommand) Run(ctx context.Context, env shell.Env) error {
	if c.Organization == "" {
		return c.with(ctx, env, adminclient.UserFirst, func(ctx context.Context, at call) error {
			if !at.Public {
				return shell.Usagef("name an organization, or run `sluice login` to list your own invitations")
			}
			return showList(ctx, at, publicMyInvitations, url.Values{}, c.Limit, writeInvitation)
		})
	}
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		list := at.Choose(publicListInvitations.For(at.org), adminapi.ListInvitations.Endpoint.For(at.org))
		query := url.Values{}
		if at.flags.Output != "json" { // a script would take an ended invitation for an open one
			query.Set("include_ended", "true")
		}
		return showList(ctx, at, list, query, c.Limit, writeInvitation)
	})
}

type invitationAcceptCommand struct {
	orgArgument
	callFlags
}

// Run accepts the invitation.
func (c *invitationAcceptCommand) Run(ctx context.Context, env shell.Env) error {
	return c.with(ctx, env, adminclient.UserOnly, func(ctx context.Context, at call) error {
		org, err := inviter(ctx, at, c.Organization)
		if err != nil {
			return err
		}
		return show(ctx, at, publicAcceptInvitation.For(org), nil, writeMember)
	})
}

type invitationDeclineCommand struct {
	orgArgument
	callFlags
}

// Run declines the invitation.
func (c *invitationDeclineCommand) Run(ctx context.Context, env shell.Env) error {
	return c.with(ctx, env, adminclient.UserOnly, func(ctx context.Context, at call) error {
		org, err := inviter(ctx, at, c.Organization)
		if err != nil {
			return err
		}
		return at.remove(ctx, publicDeclineInvitation.For(org), "", org, ": invitation declined")
	})
}

type invitationWithdrawCommand struct {
	memberArguments
	changeFlags
}

// Run withdraws the invitation.
func (c *invitationWithdrawCommand) Run(ctx context.Context, env shell.Env) error {
	return c.in(ctx, env, adminclient.UserFirst, c.Organization, func(ctx context.Context, at call) error {
		user := c.User
		if !isAddress(user) { // an invited address may have no account
			var err error
			if user, err = c.find(ctx, at, publicListInvitations); err != nil {
				return err
			}
		}
		to := at.Choose(publicWithdrawInvitation.For(at.org).For(user), adminapi.WithdrawInvitation.Endpoint.For(at.org).For(user))
		return at.remove(ctx, to, c.Note, user, ": invitation withdrawn")
	})
}
