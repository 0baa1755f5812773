package accountcli

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// call is a running command with its connection to either listener.
type call struct {
	*adminclient.Client
	flags *adminclient.Flags
	env   shell.Env
	org   string // the id of the command's organization, if it has one
}

// callFlags are embedded by the commands that users can run.
type callFlags struct{ adminclient.CallerFlags }

// limitFlag is embedded by those of them that print a list.
type limitFlag struct {
	Limit int `default:"100" help:"Maximum number of entries (1 to 100000)."`
}

// changeFlags are embedded by those of them that change an organization.
type changeFlags struct {
	Note string `placeholder:"TEXT" help:"An operator's reason, for the audit log. Only operators and sellers can read it."`
	callFlags
}

func (f *callFlags) with(ctx context.Context, env shell.Env, caller adminclient.Caller, fn func(context.Context, call) error) error {
	return f.As(ctx, env, caller, adminclient.DefaultTimeout, func(ctx context.Context, client *adminclient.Client) error {
		return fn(ctx, call{Client: client, flags: &f.Flags, env: env})
	})
}

// in is with for the organization that has this id or name.
func (f *callFlags) in(ctx context.Context, env shell.Env, caller adminclient.Caller, organization string, fn func(context.Context, call) error) error {
	if err := adminclient.CheckName(organization, "an organization"); err != nil {
		return err
	}
	return f.with(ctx, env, caller, func(ctx context.Context, at call) (err error) {
		if at.org, err = at.Organization(ctx, organization); err != nil {
			return err
		}
		return fn(ctx, at)
	})
}

// show sends a request and prints the answer.
func show[T any](ctx context.Context, at call, to adminclient.Target, in any, text func(io.Writer, T) error) error {
	return adminclient.Show(ctx, at.flags, at.env, at.Client, to, in, text)
}

// change is show for a body that may get an operator's note.
func change[T any](ctx context.Context, at call, to adminclient.Target, body map[string]string, note string, text func(io.Writer, T) error) error {
	if err := at.CheckNote(note); err != nil {
		return err
	}
	if note != "" {
		body["note"] = note
	}
	return show(ctx, at, to, body, text)
}

// showList prints up to limit elements of a list.
func showList[T any](ctx context.Context, at call, list adminclient.Target, query url.Values, limit int, line func(io.Writer, *T) error) error {
	return adminclient.ShowList(ctx, at.flags, at.env, at.Client, list, query, limit, line)
}

// remove sends a request that removes the thing with this id. It then prints the id, followed by outcome.
func (at call) remove(ctx context.Context, to adminclient.Target, note, id, outcome string) error {
	if err := at.sendRemoval(ctx, to, note); err != nil {
		return err
	}
	return at.printRemoved(id, outcome)
}

func (at call) sendRemoval(ctx context.Context, to adminclient.Target, note string) error {
	if err := at.CheckNote(note); err != nil {
		return err
	}
	var body any
	if !at.Public {
		body = adminapi.NoteRequest{Note: note}
	}
	return at.Do(ctx, to, nil, body, nil)
}

func (at call) printRemoved(id, outcome string) error {
	return at.flags.Print(at.env, map[string]string{"id": id}, func(w io.Writer) error {
		_, err := fmt.Fprintln(w, id+outcome)
		return err
	})
}
