// Command sluice runs and administers Sluice nodes. `sluice dev` runs a whole cluster on this machine, `sluice node` one
// node of a real one.
//
// Exit codes: 0 done, 1 failed, 2 wrong usage or configuration. `sluice node` ends with 78 instead of 2: see exitConfig.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/alecthomas/kong"
	"golang.org/x/term"

	"sluice/node"
)

// Exit codes, which scripts rely on.
const (
	exitDone   = 0
	exitFailed = 1
	exitUsage  = 2
	// exitConfig is what `sluice node` returns if only a change by an operator helps: wrong usage, a wrong configuration, or a data
	// directory that no node can start with. It is EX_CONFIG of sysexits.h. A supervisor must not take that for a crash, which ends every
	// Go program with 2.
	exitConfig = 78
)

func main() {
	if isNode(os.Args[1:]) {
		outliveSignals()
	}
	os.Exit(run(context.Background(), os.Args[1:], environment{
		variables: os.Environ(),
		stdin:     os.Stdin,
		terminal:  term.IsTerminal(int(os.Stdin.Fd())),
		stdout:    os.Stdout,
		stderr:    os.Stderr,
	}))
}

// environment is what a command gets from outside.
type environment struct {
	args           []string  // without the program's name; run sets them
	variables      []string  // as os.Environ gives them
	stdin          io.Reader // nil: there is none
	terminal       bool      // stdin is a terminal, so the user can be asked
	stdout, stderr io.Writer
}

type commandLine struct {
	Dev        devCommand        `cmd:"" help:"Run a cluster on this machine, one process per node."`
	Node       nodeCommand       `cmd:"" help:"Run one node in the foreground."`
	Config     configCommand     `cmd:"" help:"Check or show a configuration."`
	Cluster    clusterCommand    `cmd:"" help:"Manage a running cluster."`
	Console    consoleCommand    `cmd:"" help:"Print a link that signs a browser in to the operators' console."`
	Debug      debugCommand      `cmd:"" help:"Collect status, logs, configuration, metrics and profiles of all nodes into one file, without secrets."`
	Limits     limitsCommand     `cmd:"" help:"Explain or reset the counters of rate limits."`
	Policy     policyCommand     `cmd:"" help:"Change limits, plans, policies, routes, scopes and redirect targets of a running cluster."`
	User       userCommand       `cmd:"" help:"Manage users."`
	Org        orgCommand        `cmd:"" help:"Manage organizations."`
	Key        keyCommand        `cmd:"" help:"Manage API keys, as a user or as an operator."`
	Login      loginCommand      `cmd:"" help:"Sign in to the public API, for the key commands."`
	Logout     logoutCommand     `cmd:"" help:"End the saved sign-in."`
	Token      tokenCommand      `cmd:"" help:"Check and revoke access tokens, including those of other issuers."`
	Session    sessionCommand    `cmd:"" help:"List and end sessions."`
	Audit      auditCommand      `cmd:"" help:"Print the audit log of all organizations, including events without an organization."`
	Backup     backupCommand     `cmd:"" help:"Back up the cluster, or check a backup."`
	Restore    restoreCommand    `cmd:"" help:"Restore a backup into a cluster."`
	Export     exportCommand     `cmd:"" help:"Export users, organizations, members and keys as JSON lines, without secrets."`
	Import     importCommand     `cmd:"" help:"Import users and keys, with their hashes, from JSON lines."`
	Completion completionCommand `cmd:"" help:"Print a shell completion script."`
	Bench      benchCommand      `cmd:"" help:"Measure a running cluster."`
	Cert       certCommand       `cmd:"" help:"Create certificates for the traffic between nodes."`
	Secret     secretCommand     `cmd:"" help:"Create secrets, and rotate the key that encrypts secrets at rest."`
	Version    versionCommand    `cmd:"" help:"Print the version."`
	HashWorker hashWorkerCommand `cmd:"" hidden:"" help:"Hash passwords for a node."`
}

type configCommand struct {
	Check configCheckCommand `cmd:"" help:"Report every mistake with its line."`
	Show  configShowCommand  `cmd:"" help:"Print the effective values, secrets masked."`
}

type secretCommand struct {
	New     secretNewCommand     `cmd:"" help:"Print a new secret, for secrets.cluster_file or secrets.key_file."`
	Convert secretConvertCommand `cmd:"" help:"Print the secret that earlier versions derived from a file with quotes or other text around the secret."`
	Status  secretStatusCommand  `cmd:"" help:"Show which key encrypts secrets at rest, which keys each node has, and which can be removed."`
	Rotate  secretRotateCommand  `cmd:"" help:"Re-encrypt secrets at rest with the key that is now in secrets.key_file."`
}

// usageError is a mistake of the command line that the parser cannot see.
type usageError struct{ message string }

func (e *usageError) Error() string { return e.message }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// isNode reports whether args run a node.
func isNode(args []string) bool { return len(args) > 0 && args[0] == "node" }

// helpShown leaves the parser, which would end the process itself.
type helpShown struct{ code int }

// run is the program without the process around it.
func run(ctx context.Context, args []string, env environment) (code int) {
	defer func() {
		if r := recover(); r != nil {
			shown, ok := r.(helpShown)
			if !ok {
				panic(r)
			}
			code = shown.code
		}
		if code == exitUsage && isNode(args) {
			code = exitConfig
		}
	}()
	env.args = args
	var cli commandLine
	parser, err := kong.New(&cli,
		kong.Name("sluice"),
		kong.Description("Token and API-key validation and rate limits for a cluster of nodes."),
		kong.UsageOnError(),
		kong.Writers(env.stdout, env.stderr),
		kong.Exit(func(code int) { panic(helpShown{code}) }),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true}),
		kong.BindTo(ctx, (*context.Context)(nil)),
		kong.Bind(env),
		benchVariables(),
	)
	if err != nil {
		fmt.Fprintf(env.stderr, "sluice: %v\n", err)
		return exitFailed
	}
	if err := checkArguments(args); err != nil {
		return report(escaping(env.stderr), err)
	}
	command, err := parser.Parse(args)
	if err != nil {
		fmt.Fprintf(env.stderr, "sluice: %v\nTry `sluice --help`.\n", err)
		return exitUsage
	}
	return report(escaping(env.stderr), command.Run())
}

// report prints what went wrong and chooses the exit code.
func report(stderr io.Writer, err error) int {
	if err == nil {
		return exitDone
	}
	var mistakes *node.ConfigError
	if errors.As(err, &mistakes) {
		fmt.Fprintln(stderr, strings.TrimRight(mistakes.Error(), "\n"))
		return exitUsage
	}
	fmt.Fprintf(stderr, "sluice: %v\n", err)
	var usage *usageError
	if errors.As(err, &usage) {
		return exitUsage
	}
	return exitFailed
}
