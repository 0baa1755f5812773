// Package cli is the command line of the program: the tree of commands, shell completion, and the exit codes.
//
// [Main] runs the program, and [Run] runs one command line without touching the process. Each group of commands is a package beside
// this one, whose structs declare the flags and the help. A command returns its error, and only this package prints the error and
// chooses the exit code.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"golang.org/x/term"

	"sluice/cmd/sluice/internal/accountcli"
	"sluice/cmd/sluice/internal/backupcli"
	"sluice/cmd/sluice/internal/benchcli"
	"sluice/cmd/sluice/internal/clustercli"
	"sluice/cmd/sluice/internal/devcluster"
	"sluice/cmd/sluice/internal/keycli"
	"sluice/cmd/sluice/internal/limitcli"
	"sluice/cmd/sluice/internal/nodecli"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
)

// Exit codes, which scripts rely on.
const (
	ExitDone   = 0
	ExitFailed = 1
	ExitUsage  = 2
	// ExitConfig is what `sluice node` returns if only a change by an operator helps: wrong usage, a wrong configuration, or a data
	// directory that no node can start with. It is EX_CONFIG of sysexits.h. A supervisor must not take that for a crash, which ends every
	// Go program with 2.
	ExitConfig = 78
)

// Main runs the program in this process and returns its exit code.
func Main(build shell.Build) int {
	args := os.Args[1:]
	if isNode(args) {
		shell.OutliveSignals()
	}
	return Run(context.Background(), args, shell.Env{
		Variables: os.Environ(),
		Stdin:     os.Stdin,
		Terminal:  term.IsTerminal(int(os.Stdin.Fd())),
		Stdout:    os.Stdout,
		Stderr:    os.Stderr,
		Build:     build,
	})
}

type commandLine struct {
	Dev        devcluster.Command        `cmd:"" help:"Run a cluster on this machine, one process per node."`
	Node       nodecli.Command           `cmd:"" help:"Run one node in the foreground."`
	Config     nodecli.ConfigCommand     `cmd:"" help:"Check or show a configuration."`
	Cluster    clustercli.Command        `cmd:"" help:"Manage a running cluster."`
	Console    clustercli.ConsoleCommand `cmd:"" help:"Print a link that signs a browser in to the operators' console."`
	Debug      clustercli.DebugCommand   `cmd:"" help:"Collect status, logs, configuration, metrics and profiles of all nodes into one file, without secrets."`
	Limits     limitcli.LimitsCommand    `cmd:"" help:"Explain or reset the counters of rate limits."`
	Policy     limitcli.PolicyCommand    `cmd:"" help:"Change limits, plans, policies, routes, scopes and redirect targets of a running cluster."`
	Block      limitcli.BlockCommand     `cmd:"" help:"Block addresses and networks."`
	User       accountcli.UserCommand    `cmd:"" help:"Manage users."`
	Org        accountcli.OrgCommand     `cmd:"" help:"Manage organizations."`
	Owner      accountcli.OwnerCommand   `cmd:"" help:"Manage an organization's customers: their plans, billing days and overrides."`
	Key        keycli.Command            `cmd:"" help:"Manage API keys, as a user or as an operator."`
	Login      keycli.LoginCommand       `cmd:"" help:"Sign in to the public API, for the key commands."`
	Logout     keycli.LogoutCommand      `cmd:"" help:"End the saved sign-in."`
	Token      accountcli.TokenCommand   `cmd:"" help:"Check and revoke access tokens, including those of other issuers."`
	Session    accountcli.SessionCommand `cmd:"" help:"List and end sessions."`
	Audit      accountcli.AuditCommand   `cmd:"" help:"Print the audit log of all organizations, including events without an organization."`
	Webhook    clustercli.WebhookCommand `cmd:"" help:"List and test the receivers of events."`
	Backup     backupcli.Command         `cmd:"" help:"Back up the cluster, or check a backup."`
	Restore    backupcli.RestoreCommand  `cmd:"" help:"Restore a backup into a cluster."`
	Export     backupcli.ExportCommand   `cmd:"" help:"Export users, organizations, members and keys as JSON lines, without secrets."`
	Import     backupcli.ImportCommand   `cmd:"" help:"Import users and keys, with their hashes, from JSON lines."`
	Completion completionCommand         `cmd:"" help:"Print a shell completion script."`
	Bench      benchcli.Command          `cmd:"" help:"Measure a running cluster, or one that is started for the measurement."`
	Cert       nodecli.CertCommand       `cmd:"" help:"Create certificates for the traffic between nodes."`
	Secret     clustercli.SecretCommand  `cmd:"" help:"Create secrets, and rotate the key that encrypts secrets at rest."`
	Version    versionCommand            `cmd:"" help:"Print the version."`
	HashWorker nodecli.HashWorkerCommand `cmd:"" hidden:"" help:"Hash passwords for a node."`
}

// isNode reports whether args run a node.
func isNode(args []string) bool { return len(args) > 0 && args[0] == "node" }

// helpShown leaves the parser, which would end the process itself.
type helpShown struct{ code int }

// NewParser returns the parser of the whole command line, with these further options.
func NewParser(options ...kong.Option) (*kong.Kong, error) {
	return kong.New(&commandLine{}, append([]kong.Option{
		kong.Name("sluice"),
		kong.Description("Token and API-key validation and rate limits for a cluster of nodes."),
		kong.TypeMapper(reflect.TypeFor[time.Duration](), kong.MapperFunc(decodeDuration)),
		kong.NamedMapper("seconds", kong.MapperFunc(decodeSeconds)),
		benchcli.Variables(),
	}, options...)...)
}

// Run runs a command line, which does not include the program's name, and returns the exit code.
func Run(ctx context.Context, args []string, env shell.Env) (code int) {
	defer func() {
		if r := recover(); r != nil {
			shown, ok := r.(helpShown)
			if !ok {
				panic(r)
			}
			code = shown.code
		}
		if code == ExitUsage && isNode(args) {
			code = ExitConfig
		}
	}()
	env.Args = args
	parser, err := NewParser(
		kong.UsageOnError(),
		kong.Writers(env.Stdout, env.Stderr),
		kong.Exit(func(code int) { panic(helpShown{code}) }),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true}),
		kong.BindTo(ctx, (*context.Context)(nil)),
		kong.Bind(env),
	)
	if err != nil {
		fmt.Fprintf(env.Stderr, "sluice: %v\n", err)
		return ExitFailed
	}
	if err := shell.CheckArguments(args); err != nil {
		return report(shell.Escaping(env.Stderr), err)
	}
	command, err := parser.Parse(args)
	if err != nil {
		fmt.Fprintf(env.Stderr, "sluice: %v\nTry `sluice --help`.\n", err)
		return ExitUsage
	}
	return report(shell.Escaping(env.Stderr), command.Run())
}

// report prints what went wrong and chooses the exit code.
func report(stderr io.Writer, err error) int {
	if err == nil {
		return ExitDone
	}
	var mistakes *config.ConfigError
	if errors.As(err, &mistakes) {
		fmt.Fprintln(stderr, strings.TrimRight(mistakes.Error(), "\n"))
		return ExitUsage
	}
	fmt.Fprintf(stderr, "sluice: %v\n", err)
	var usage *shell.UsageError
	if errors.As(err, &usage) {
		return ExitUsage
	}
	return ExitFailed
}

type versionCommand struct{}

// Run prints the version, the platform and the date of the sources.
func (versionCommand) Run(env shell.Env) error {
	line := fmt.Sprintf("sluice %s %s %s/%s", env.Build.Version, runtime.Version(), runtime.GOOS, runtime.GOARCH)
	if env.Build.Date != "" {
		line += " " + env.Build.Date
	}
	_, err := fmt.Fprintln(env.Stdout, line)
	return err
}
