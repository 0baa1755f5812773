// Package accountcli contains the commands about accounts: user, org, member, invitation, owner, session, token and audit.
//
// The commands check only the form of their arguments. The node that they call decides and audits each change.
package accountcli

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/authapi/account"
	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// UserCommand is `sluice user`.
type UserCommand struct {
	Create      userCreateCommand   `cmd:"" help:"Create an account. Its owner signs in with the printed one-time password, or through a provider."`
	List        userListCommand     `cmd:"" help:"List users, the oldest first."`
	Show        userShowCommand     `cmd:"" help:"Show a user, their organizations, and the credits and debts of those they own."`
	Delete      userDeleteCommand   `cmd:"" help:"Delete a user with the organizations that the user owns alone. Their data is erased within the hour. Requires --yes."`
	Disable     userDisableCommand  `cmd:"" help:"Revoke a user's sessions. Refuse the user and the keys they created until the user is enabled again. For a colleague who leaves, add --keep-seller-keys."`
	Enable      userEnableCommand   `cmd:"" help:"Enable a disabled user. Their keys work again; their old sessions do not."`
	SetPassword userPasswordCommand `cmd:"" help:"Revoke a user's sessions and password. Print a one-time password, and a one-time link for each provider."`
	SetEmail    userEmailCommand    `cmd:"" help:"Correct a user's e-mail address, or mark it as verified."`
	ResetCode   userResetCommand    `cmd:"" help:"Print a code with which a user can set a new password. The old password works until then."`
}

// userArgument is who a command is about.
type userArgument struct {
	User string `arg:"" help:"Id, user name or e-mail address."`
}

// check refuses a name that would change the meaning of a path.
func (u userArgument) check() error { return adminclient.CheckName(u.User, "a user") }

type userCreateCommand struct {
	Username string `arg:"" help:"User name."`
	Email    string `arg:"" help:"E-mail address."`
	Verified bool   `help:"Mark the address as verified. Use it only if you know that the address is this person's."`
	adminclient.Flags
}

// Run creates the account.
func (c *userCreateCommand) Run(ctx context.Context, env shell.Env) error {
	user := adminapi.UserRequest{Username: c.Username, Email: c.Email, Verified: c.Verified}
	req := adminclient.NewRequest(adminapi.CreateUser, user, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, made operator.CreatedUser) error {
		if made.Password == "" {
			_, err := fmt.Fprintf(w, "%s (%s, organization %s) signs in through a provider, as %s\n", made.Username, made.UserID, made.OrganizationID, made.Email)
			return err
		}
		_, err := fmt.Fprintf(w, "%s\n%s (%s, organization %s) signs in with it once, until %s, with new_password beside it\n",
			made.Password, made.Username, made.UserID, made.OrganizationID, made.ExpiresAt)
		return err
	})
}

type userListCommand struct {
	Search *string `placeholder:"TEXT" help:"Only users with this text in their id, name or e-mail address."`
	adminclient.ListFlags
}

// Run prints the users.
func (c *userListCommand) Run(ctx context.Context, env shell.Env) error {
	query, err := searchQuery(c.Search)
	if err != nil {
		return err
	}
	return adminclient.PrintList(ctx, &c.ListFlags, env, adminapi.ListUsers, query, writeUserLine)
}

type userShowCommand struct {
	userArgument
	adminclient.Flags
}

// Run prints the user.
func (c *userShowCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	client, ctx, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	user, err := adminclient.Call(ctx, client, adminapi.GetUser.For(c.User), nil)
	if err != nil {
		return err
	}
	return c.Print(env, user, func(w io.Writer) error {
		err := writeUser(w, user)
		findMoney(ctx, client, func(ctx context.Context, m *money) error { return m.addUser(ctx, user) }).write(w)
		return err
	})
}

func writeUser(w io.Writer, u operator.User) error {
	if err := writeUserLine(w, &u); err != nil {
		return err
	}
	if len(u.Identities) > 0 {
		fmt.Fprintln(w, "signs in with these identities:")
		writeIdentities(w, u.Identities)
	}
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "ORGANIZATION\tROLE\tPERSONAL\tPLAN\tNAME")
	for _, o := range u.Organizations {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", o.ID, o.Role, shell.YesNo(o.Personal), shell.OrDash(shell.TextOf(o.Plan)), o.Name)
	}
	return table.Flush()
}

func writeIdentities(w io.Writer, identities []account.IdentityBody) {
	for _, i := range identities {
		fmt.Fprintf(w, "  %s %s <%s>, linked %s\n", i.Provider, i.Subject, shell.TextOf(i.Email), i.CreatedAt)
	}
}

func writeUserLine(w io.Writer, u *operator.User) error {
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
	if u.SecondFactor {
		password += ", with a second factor"
	}
	if u.EmailVerified {
		password += ", with a verified address"
	}
	if u.MustVerifyEmail {
		password += ", locked until the address is verified"
	}
	disabled := since(u.DisabledAt, "disabled")
	if u.KeepSellerKeys {
		disabled += ", " + sellerKeysKept
	}
	_, err := fmt.Fprintf(w, "%s %s <%s>, made %s, %s%s%s\n", u.ID, shell.OrDash(u.Username), u.Email, u.CreatedAt, password,
		disabled, since(u.DeletedAt, "deleted"))
	return err
}

type userPasswordCommand struct {
	userArgument
	RemoveFactor     bool `help:"Also remove the second factor, for a user who has lost the device and the recovery codes."`
	UnlinkIdentities bool `help:"Unlink all identities at providers, such as Google, in the same step."`
	RevokeKeys       bool `help:"Also revoke, permanently, the API keys that the user created and all keys created with them."`
	adminclient.Flags
}

// Run prints a new one-time password.
func (c *userPasswordCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	in := adminapi.PasswordRequest{UnlinkIdentities: c.UnlinkIdentities, RevokeAPIKeys: c.RevokeKeys, RemoveFactor: c.RemoveFactor}
	timeout := adminclient.DefaultTimeout
	if c.RevokeKeys {
		timeout = revokeKeysTimeout
	}
	client, ctx, cancel, err := c.Begin(ctx, env, timeout)
	if err != nil {
		return err
	}
	defer cancel()
	if c.RevokeKeys {
		question := fmt.Sprintf("This permanently revokes the keys that %s created, and all keys created with them.\nContinue?", c.User)
		if err := client.Confirm(ctx, question); err != nil {
			return err
		}
	}
	made, err := adminclient.Call(ctx, client, adminapi.ResetPassword.For(c.User), in)
	if err != nil {
		return err
	}
	if c.RevokeKeys && len(made.Unfinished) == 0 {
		client.Tell("the keys that %s created are revoked, and so are all keys created with them", made.Username)
	}
	err = c.Print(env, made, func(w io.Writer) error {
		if made.Password == "" {
			fmt.Fprintf(w, "%s signs in through a provider; all sessions have ended\n", made.Username)
		} else {
			fmt.Fprintf(w, "%s\n%s signs in with it once, until %s, with new_password beside it; all sessions have ended\n",
				made.Password, made.Username, made.ExpiresAt)
		}
		if len(made.Links) > 0 {
			fmt.Fprintf(w, "to link an identity, %s opens one of these links, once, until %s; keep them as secret as a password:\n  %s\n",
				made.Username, made.ExpiresAt, strings.Join(made.Links, "\n  "))
		}
		return writeStanding(w, made.Stays)
	})
	if err == nil && len(made.Unfinished) > 0 {
		return fmt.Errorf("the password is replaced, but %s: repeat the command", strings.Join(made.Unfinished, ", and "))
	}
	return err
}

// revokeKeysTimeout is longer than the ten minutes after which a node stops revoking keys, so that its answer with the password arrives.
const revokeKeysTimeout = 11 * time.Minute

type userEmailCommand struct {
	userArgument
	Address  string `arg:"" help:"New e-mail address. With --verified, it may be the present one."`
	Verified bool   `help:"Mark the address as verified. Use it only if you know that the account belongs to the address's owner."`
	adminclient.Flags
}

// Run changes the address.
func (c *userEmailCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.SetEmail.For(c.User), adminapi.EmailRequest{Email: c.Address, Verified: c.Verified}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, user operator.User) error { return writeUserLine(w, &user) })
}

type userResetCommand struct {
	userArgument
	adminclient.Flags
}

// Run prints a new reset code.
func (c *userResetCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.IssueResetCode.For(c.User), struct{}{}, adminclient.DefaultTimeout)
	return adminclient.PrintAnswer(ctx, &c.Flags, env, req, func(w io.Writer, made operator.ResetCode) error {
		_, err := fmt.Fprintf(w, "%s\nsend it to %s; %s signs in with it once, until %s, with new_password beside it\n",
			made.Code, made.Email, made.Username, made.ExpiresAt)
		return err
	})
}

// writeStanding names what still opens an account after its password was replaced.
func writeStanding(w io.Writer, a account.StandingAccess) error {
	if len(a.Identities) > 0 {
		fmt.Fprintln(w, "these identities still sign in to the account; --unlink-identities unlinks them:")
		writeIdentities(w, a.Identities)
	}
	if len(a.APIKeys) > 0 {
		fmt.Fprintln(w, "these API keys still work; --revoke-keys revokes those that the user created, and you must rotate the others:")
	}
	writeKeys(w, a.APIKeys, a.More)
	return nil
}

func writeKeys(w io.Writer, keys []account.StandingKey, more bool) {
	for _, k := range keys {
		fmt.Fprintf(w, "  %s %s in %s, made %s: %s\n", k.ID, k.Prefix, k.OrganizationID, k.CreatedAt, k.Name)
	}
	if more {
		fmt.Fprintln(w, "there may be more keys")
	}
}

// searchQuery returns the query for the flag --search.
func searchQuery(text *string) (url.Values, error) {
	switch {
	case text == nil:
		return url.Values{}, nil
	case strings.TrimSpace(*text) == "":
		return nil, shell.Usagef("--search is empty: leave the flag out to list everything")
	}
	return url.Values{"search": {*text}}, nil
}
