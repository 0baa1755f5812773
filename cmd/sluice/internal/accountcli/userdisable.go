package accountcli

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"sluice/authapi/operator"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

const sellerKeysKept = "but the keys in sellers keep working"

type userDisableCommand struct {
	userArgument
	KeepSellerKeys bool   `help:"The person has left, and the account was not stolen: the user's keys in sellers keep working, with their descendants. Changing this for a disabled user requires a yes or --yes."`
	Note           string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run disables the user.
func (c *userDisableCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	client, ctx, cancel, err := c.Begin(ctx, env, adminclient.DefaultTimeout)
	if err != nil {
		return err
	}
	defer cancel()
	in := adminapi.DisableRequest{Note: c.Note}
	if c.KeepSellerKeys || c.Yes || client.Asks() { // otherwise there is nothing to decide
		if in.KeepSellerKeys, err = c.decide(ctx, client); err != nil {
			return err
		}
	}
	user, err := adminclient.Call(ctx, client, adminapi.DisableUser.For(c.User), in)
	if err != nil {
		return err
	}
	err = printState(&c.Flags, env, user, "disabled")
	tellStopped(env, user.AffectedKeys)
	if seen := user.SeenKeys; seen != nil {
		w := shell.Escaping(env.Stderr)
		fmt.Fprintln(w, seen.Detail)
		writeKeys(w, seen.APIKeys, seen.More)
	}
	return err
}

// decide returns the request's keep_seller_keys. It is nil unless the operator has chosen.
func (c *userDisableCommand) decide(ctx context.Context, client *adminclient.Client) (*bool, error) {
	user, err := findUserToDisable(ctx, client, c.User)
	if err != nil {
		return nil, err
	}
	switch disabled := user.DisabledAt != nil; {
	case disabled && user.KeepSellerKeys != c.KeepSellerKeys:
		return &c.KeepSellerKeys, c.confirmChange(ctx, client, user)
	case c.KeepSellerKeys:
		return &c.KeepSellerKeys, nil
	case disabled, user.SellerKeys == nil:
		return nil, nil
	}
	answer, err := client.Pick(ctx, user.SellerKeys.Detail+"\n"+
		"  left    the person has left: these keys keep working\n"+
		"  stolen  the account was stolen: these keys stop working\n"+
		"Why do you disable "+c.User+"?", "left", "stolen")
	if answer == "left" {
		return new(true), err
	}
	return nil, err
}

// confirmChange returns an error unless the operator agrees to change the choice for a disabled user.
func (c *userDisableCommand) confirmChange(ctx context.Context, client *adminclient.Client, user operator.User) error {
	change := c.User + " is already disabled, " + sellerKeysKept + ". This stops them"
	if c.KeepSellerKeys {
		change = c.User + " is already disabled, with all keys. This makes the keys in sellers work again, including any that a thief has made"
	}
	if !c.Yes && !client.Asks() {
		return fmt.Errorf("%s: to continue, add --yes", change)
	}
	if user.SellerKeys != nil {
		change = user.SellerKeys.Detail + "\n" + change
	}
	return client.Confirm(ctx, change+".\nContinue?")
}

// findUserToDisable reads a user. If the command may ask, the node also counts the user's keys in sellers.
func findUserToDisable(ctx context.Context, client *adminclient.Client, name string) (operator.User, error) {
	call := adminapi.GetUser.For(name)
	if client.Asks() {
		var user operator.User
		err := client.Do(ctx, call.Endpoint, url.Values{"expand": {adminapi.ExpandSellerKeys}}, nil, &user)
		return user, err
	}
	return adminclient.Call(ctx, client, call, nil)
}

type userEnableCommand struct {
	userArgument
	Note string `placeholder:"TEXT" help:"Reason, for the audit log. Only operators and sellers can read it."`
	adminclient.Flags
}

// Run enables the user.
func (c *userEnableCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	req := adminclient.NewRequest(adminapi.EnableUser.For(c.User), adminapi.NoteRequest{Note: c.Note}, adminclient.DefaultTimeout)
	user, err := adminclient.Fetch(ctx, &c.Flags, env, req)
	if err != nil {
		return err
	}
	return printState(&c.Flags, env, user, "enabled")
}

func printState(f *adminclient.Flags, env shell.Env, user operator.User, state string) error {
	if user.KeepSellerKeys {
		state += ", " + sellerKeysKept
	}
	return f.Print(env, user, func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s %s: %s\n", user.ID, user.Username, state)
		return err
	})
}
