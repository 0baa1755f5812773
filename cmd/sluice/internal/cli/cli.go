// Package cli is the command line of the binary: the tree of commands, shell completion, and the exit codes.
//
// [Main] runs the program, and [Run] runs one command line without touching the process. Each group of commands is a sibling
// package, whose structs declare the flags and the help. A command returns its error, and only this package prints the error and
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
	"sluice/cmd/sluice/internal/probecli"
	"sluice/cmd/sluice/internal/requestcli"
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
	Dev      devcluster.Command        `cmd:"" group:"start" help:"Run a cluster on this machine, one process per node."`
	Init     nodecli.InitCommand       `cmd:"" group:"start" help:"Write the configuration and secrets of a node or a cluster, as in: sluice init --upstream URL."`
	Key      keycli.Command            `cmd:"" group:"start" help:"Manage API keys, as a user or as an operator."`
	Why      limitcli.WhyCommand       `cmd:"" group:"start" help:"Explain what happened to a request, or why a caller was refused."`
	Console  clustercli.ConsoleCommand `cmd:"" group:"start" help:"Print a sign-in link for the admin console."`
	Settings limitcli.SettingsCommand  `cmd:"" group:"start" help:"Change limits, plans, policies and routes of a running cluster."`
	Probe    probecli.Command          `cmd:"" group:"start" help:"Test from outside that Sluice checks a site's requests, and try ways around the check."`
	Cluster  clustercli.Command        `cmd:"" group:"start" help:"Manage a running cluster."`
	Backup   backupcli.Command         `cmd:"" group:"start" help:"Back up the cluster, check a backup, or extract a part of one."`

	Owner   accountcli.OwnerCommand   `cmd:"" group:"customers" help:"Manage customers: plans, billing days and overrides."`
	Balance accountcli.BalanceCommand `cmd:"" group:"customers" help:"Manage prepaid balances and their grants."`

	Requests requestcli.Command     `cmd:"" group:"limits" help:"Show the latest requests of all nodes."`
	Limits   limitcli.LimitsCommand `cmd:"" group:"limits" help:"Explain or reset the counters of rate limits."`
	Block    limitcli.BlockCommand  `cmd:"" group:"limits" help:"Block addresses and networks."`

	User       accountcli.UserCommand       `cmd:"" group:"accounts" help:"Manage users."`
	Org        accountcli.OrgCommand        `cmd:"" group:"accounts" help:"Manage organizations."`
	Member     accountcli.MemberCommand     `cmd:"" group:"accounts" help:"Manage an organization's members."`
	Invitation accountcli.InvitationCommand `cmd:"" group:"accounts" help:"List, accept and withdraw invitations."`
	Session    accountcli.SessionCommand    `cmd:"" group:"accounts" help:"List and revoke sessions."`
	Token      accountcli.TokenCommand      `cmd:"" group:"accounts" help:"Check and revoke access tokens."`
	Audit      accountcli.AuditCommand      `cmd:"" group:"accounts" help:"Print the audit log."`
	Login      keycli.LoginCommand          `cmd:"" group:"accounts" help:"Sign in as a user, and save the sign-in."`
	Logout     keycli.LogoutCommand         `cmd:"" group:"accounts" help:"Sign out, and remove the saved sign-in."`

	Node    nodecli.Command           `cmd:"" group:"cluster" help:"Run one node in the foreground."`
	Config  nodecli.ConfigCommand     `cmd:"" group:"cluster" help:"Check or show a configuration."`
	Cert    nodecli.CertCommand       `cmd:"" group:"cluster" help:"Renew a certificate for HTTPS, or create those for the traffic between nodes."`
	Secret  clustercli.SecretCommand  `cmd:"" group:"cluster" help:"Create secrets, and rotate the key that encrypts them."`
	Webhook clustercli.WebhookCommand `cmd:"" group:"cluster" help:"List and test webhooks."`
	Mail    clustercli.MailCommand    `cmd:"" group:"cluster" help:"Test the mail server."`
	Debug   clustercli.DebugCommand   `cmd:"" group:"cluster" help:"Collect logs, metrics and profiles for a bug report."`
	Bench   benchcli.Command          `cmd:"" group:"cluster" help:"Measure throughput, latency and accuracy."`

	Restore backupcli.RestoreCommand `cmd:"" group:"data" help:"Restore a backup into a cluster."`
	Export  backupcli.ExportCommand  `cmd:"" group:"data" help:"Export accounts and keys as JSON lines, without secrets."`
	Import  backupcli.ImportCommand  `cmd:"" group:"data" help:"Import users and keys, with their hashes, from JSON lines."`

	Help       helpCommand               `cmd:"" group:"program" help:"Explain a command."`
	Version    versionCommand            `cmd:"" group:"program" help:"Print the version."`
	Completion completionCommand         `cmd:"" group:"program" help:"Print a shell completion script."`
	HashWorker nodecli.HashWorkerCommand `cmd:"" group:"program" hidden:"" help:"Hash passwords for a node."`
}

// isNode reports whether args run a node.
func isNode(args []string) bool { return len(args) > 0 && args[0] == "node" }

// helpShown leaves the parser, which would end the process itself.
type helpShown struct{ code int }

// NewParser returns the parser of the whole command line, with these further options.
func NewParser(options ...kong.Option) (*kong.Kong, error) {
	return kong.New(&commandLine{}, append([]kong.Option{
		kong.Name("sluice"),
		kong.Description(description),
		headings,
		kong.TypeMapper(reflect.TypeFor[time.Duration](), kong.MapperFunc(decodeDuration)),
		kong.NamedMapper("seconds", kong.MapperFunc(decodeSeconds)),
		kong.PostBuild(setBenchVariables),
	}, options...)...)
}

// setBenchVariables gives the variables only to the command that uses them. Kong expands every variable again for each flag
// in its scope, so global ones would slow down the start of all commands.
func setBenchVariables(parser *kong.Kong) error {
	for _, command := range parser.Model.Children {
		if command.Name == "bench" {
			command.Tag.Vars = command.Tag.Vars.CloneWith(benchcli.Variables())
		}
	}
	return nil
}

// withoutOtherCommands leaves out of the parser the commands that args cannot reach. Building all of them takes longer than most
// commands run. The commands about the program stay, and get the whole parser, because they describe the others.
func withoutOtherCommands(args []string) kong.Option {
	var others []string
	named := false
	for field := range reflect.TypeFor[commandLine]().Fields() {
		switch {
		case field.Tag.Get("group") == "program":
		case len(args) > 0 && args[0] == strings.ToLower(field.Name):
			named = true
		default:
			others = append(others, field.Name)
		}
	}
	if !named {
		return kong.IgnoreFields()
	}
	return kong.IgnoreFields(`^commandLine\.(` + strings.Join(others, "|") + `)$`)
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
		withoutOtherCommands(args),
		kong.Writers(env.Stdout, env.Stderr),
		kong.Exit(func(code int) { panic(helpShown{code}) }),
		kong.Help(printHelp),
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
	command, err := parser.Parse(translate(parser.Model.Node, args))
	if err != nil {
		explainUsage(shell.Escaping(env.Stderr), parser.Model.Node, args, err)
		return ExitUsage
	}
	if err := refuseEmpty(command); err != nil {
		return report(shell.Escaping(env.Stderr), err)
	}
	tellIgnored(env.Stderr, command)
	return report(shell.Escaping(env.Stderr), command.Run())
}

// report prints what went wrong and chooses the exit code.
func report(stderr io.Writer, err error) int {
	if err == nil {
		return ExitDone
	}
	if mistakes, ok := errors.AsType[*config.ConfigError](err); ok {
		fmt.Fprintln(stderr, strings.TrimRight(mistakes.Error(), "\n"))
		return ExitUsage
	}
	fmt.Fprintf(stderr, "sluice: %v\n", err)
	if _, ok := errors.AsType[*shell.UsageError](err); ok {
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
