package clustercli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"sluice/cmd/sluice/internal/adminclient"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

type keyringCommand struct {
	List    keyringListCommand    `cmd:"" help:"Show the keys by their fingerprints, and how many nodes have each."`
	Install keyringInstallCommand `cmd:"" help:"Add a key for decrypting packets. The node generates the key unless you provide one."`
	Use     keyringUseCommand     `cmd:"" help:"Encrypt packets with a key that every node has."`
	Remove  keyringRemoveCommand  `cmd:"" help:"Remove a key that no node encrypts with any more."`
}

// keyringTimeout is for a change, which waits for all nodes.
const keyringTimeout = 30 * time.Second

type keyringListCommand struct {
	adminclient.Flags
}

// Run shows the keyring. It fails if a node does not use it, so that a script need not read the text.
func (c *keyringListCommand) Run(ctx context.Context, env shell.Env) error {
	req := adminclient.NewRequest(adminapi.GetKeyring, nil, adminclient.DefaultTimeout)
	s, err := adminclient.FetchAndPrint(ctx, &c.Flags, env, req, func(w io.Writer, s adminapi.KeyringStatus) error { return writeKeyring(w, &s) })
	if err != nil {
		return err
	}
	return keyringNotes(&s)
}

// keyringNotes is an error if something is to be said of the nodes; it is printed already.
func keyringNotes(s *adminapi.KeyringStatus) error {
	if n := len(s.Notes); n > 0 {
		return fmt.Errorf("%d of %d nodes do not use this keyring, or do not respond", n, len(s.Nodes))
	}
	return nil
}

func writeKeyring(w io.Writer, s *adminapi.KeyringStatus) error {
	fmt.Fprintf(w, "version %d\n", s.Version)
	table := tabwriter.NewWriter(w, 0, 8, 2, ' ', 0)
	fmt.Fprintln(table, "KEY\tIN USE\tINSTALLED\tON NODES\tUSED BY")
	for _, k := range s.Keys {
		installed := "with the cluster"
		if k.InstalledAt != nil {
			installed = k.InstalledAt.Format(time.RFC3339)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%d of %d\t%d of %d\n", k.ID, shell.YesNo(k.Primary), installed, k.InstalledOn, len(s.Nodes), k.UsedBy, len(s.Nodes))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	for _, note := range s.Notes {
		fmt.Fprintf(w, "! %s\n", note)
	}
	return nil
}

// changeKeyring makes one call and shows what came of it. A node that is down is reported, but is not a failure: it gets the keys
// from the log.
func changeKeyring[In any](ctx context.Context, f *adminclient.Flags, env shell.Env, call adminapi.Call[In, adminapi.KeyringChanged], in In, did, was string) error {
	req := adminclient.NewRequest(call, in, keyringTimeout)
	return adminclient.PrintAnswer(ctx, f, env, req, func(w io.Writer, out adminapi.KeyringChanged) error {
		text := did
		if !out.Changed {
			text = was
		}
		fmt.Fprintf(w, "%s %s\n", out.Key, text)
		return writeKeyring(w, &out.KeyringStatus)
	})
}

type keyringInstallCommand struct {
	KeyFile string `placeholder:"FILE" help:"File with your own key, as 'sluice secret new' prints it; '-' is standard input."`
	adminclient.Flags
}

// maxKeyFile bounds a file with one key.
const maxKeyFile = 4 << 10

// Run installs a key. An operator's own key comes from a file, because all users of the machine can see arguments.
func (c *keyringInstallCommand) Run(ctx context.Context, env shell.Env) error {
	var in adminapi.KeyringInstall
	if c.KeyFile != "" {
		var err error
		if in.Key, err = readKeyFile(c.KeyFile, env); err != nil {
			return err
		}
	}
	return changeKeyring(ctx, &c.Flags, env, adminapi.InstallGossipKey, in,
		"is installed: 'sluice cluster keyring use' it next", "was installed before")
}

// readKeyFile reads one secret.
func readKeyFile(path string, env shell.Env) (string, error) {
	text, _, err := shell.ReadText(env, path, maxKeyFile)
	if err != nil {
		return "", err
	}
	key := strings.TrimSpace(string(text))
	if key == "" {
		return "", shell.Usagef("--key-file: want one key, as 'sluice secret new' prints it")
	}
	return key, nil
}

// keyArgument is a key's fingerprint.
type keyArgument struct {
	Key string `arg:"" help:"The key's fingerprint, as 'list' shows it."`
}

func (k *keyArgument) check() error {
	if strings.HasPrefix(k.Key, "slsec_") {
		return shell.Usagef("this looks like a key itself, and every user of this machine can read a command line: specify the key by its fingerprint, and use another key")
	}
	return nil
}

type keyringUseCommand struct {
	keyArgument
	adminclient.Flags
}

// Run selects the key that encrypts packets.
func (c *keyringUseCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	return changeKeyring(ctx, &c.Flags, env, adminapi.UseGossipKey, adminapi.KeyringChange{Key: c.Key},
		"is in use: 'sluice cluster keyring remove' the one before", "was in use before")
}

type keyringRemoveCommand struct {
	keyArgument
	adminclient.Flags
}

// Run removes a key.
func (c *keyringRemoveCommand) Run(ctx context.Context, env shell.Env) error {
	if err := c.check(); err != nil {
		return err
	}
	return changeKeyring(ctx, &c.Flags, env, adminapi.RemoveGossipKey, adminapi.KeyringChange{Key: c.Key},
		"is removed", "is not there")
}
