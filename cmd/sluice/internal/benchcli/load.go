package benchcli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"sluice/bench/load"
	"sluice/bench/option"
	"sluice/bench/report"
	"sluice/cmd/sluice/internal/shell"
)

// benchReportFlags say where a report goes.
type benchReportFlags struct {
	JSON   bool   `name:"json" help:"Print the report as JSON."`
	Output string `placeholder:"FILE" help:"Write the report as JSON into a file as well. As in other commands, the values json and text choose what is printed instead."`
	HTML   string `name:"html" placeholder:"FILE" help:"Write the report as one HTML page, with plots, into a file as well."`

	Progress bool `help:"Print progress even if standard error is not a terminal."`
}

// progress returns where the lines of progress go.
func (f *benchReportFlags) progress(env shell.Env) io.Writer {
	if f.Progress || shell.IsTerminal(env.Stderr) {
		return env.Stderr
	}
	return io.Discard
}

// benchReport is any report of the package bench.
type benchReport interface {
	WriteText(w io.Writer) error
	WriteJSON(w io.Writer) error
	WriteHTML(w io.Writer) error
}

// benchFiles are the report's files, which are there before the measurement begins.
type benchFiles struct{ output, html *report.File }

// files makes sure that the report can be written at the end. The caller discards them.
func (f *benchReportFlags) files() (*benchFiles, error) {
	if f.Output == "json" || f.Output == "text" {
		f.JSON, f.Output = f.JSON || f.Output == "json", ""
	}
	files := new(benchFiles)
	var err error
	if files.output, err = report.NewFile(f.Output); err != nil {
		return nil, fmt.Errorf("--output: %w", err)
	}
	if files.html, err = report.NewFile(f.HTML); err != nil {
		files.discard()
		return nil, fmt.Errorf("--html: %w", err)
	}
	return files, nil
}

// discard removes what was not written.
func (f *benchFiles) discard() {
	f.output.Discard()
	f.html.Discard()
}

// write prints the report and writes the files that are wanted.
func (f *benchReportFlags) write(stdout io.Writer, files *benchFiles, report benchReport) error {
	printed := report.WriteText
	if f.JSON {
		printed = report.WriteJSON
	}
	return errors.Join(printed(stdout), files.output.Write(report.WriteJSON), files.html.Write(report.WriteHTML))
}

// benchLoadFlags are those of all commands that send a load.
type benchLoadFlags struct {
	benchClusterFlags
	Scenario     string        `default:"verify-key" help:"One of ${benchScenarios}, mixed."`
	Mix          []string      `placeholder:"SCENARIO=WEIGHT" help:"Parts of a mixed load."`
	Concurrency  int           `default:"${benchConnections}" help:"Maximum requests in flight, on separate connections (1 to 4096). A search for the highest rate adds more as needed."`
	Users        *int          `placeholder:"${benchUsers}" help:"Number of accounts whose tokens and passwords are used (1 to 1000)."`
	Keys         *int          `placeholder:"${benchKeys}" help:"Number of API keys, and of keys for the check API (1 to 10000000). With --admin and without --limit, the default is 16 API keys."`
	Addresses    int           `placeholder:"N" help:"Number of client addresses to send in X-Forwarded-For; this machine must be a trusted proxy (default: ${benchAddresses} for requests without a credential, otherwise this machine's address)."`
	Distribution string        `enum:"uniform,zipf" default:"uniform" help:"Distribution of keys, users and addresses over requests: uniform or zipf."`
	Zipf         *float64      `placeholder:"${benchZipf}" help:"Exponent of zipf (above 1, up to 10)."`
	Limit        *int64        `placeholder:"1000000" help:"Limit of each new key, and of checks (1 to 1000000)."`
	Window       *int64        `type:"seconds" placeholder:"1" help:"Window of these limits, in seconds or as a duration (1 to 3600)."`
	Path         string        `placeholder:"${benchPath}" help:"Path that the gateway scenario requests."`
	Timeout      time.Duration `default:"${benchTimeout}" help:"Timeout for one request (10ms to 1m)."`
	Deadline     time.Duration `default:"4h" help:"Timeout for the whole measurement (1s to 24h)."`
	Key          []string      `placeholder:"KEY" env:"BENCH_API_KEY" help:"API keys to use instead of new ones."`
	Token        string        `placeholder:"JWT" env:"BENCH_TOKEN" help:"An access token to use, and to create keys with, instead of new accounts."`
	Organization string        `placeholder:"ID" help:"Organization to create the keys in (default: the token's)."`
	Seed         uint64        `placeholder:"N" help:"Random seed (default: chosen automatically)."`
	ClusterSize  int           `placeholder:"N" help:"Number of nodes in the cluster (default: as reported by --admin)."`
	benchReportFlags
}

// givenTo returns the value of a flag, or 0 if the flag is absent, which means the default to package bench. An explicit 0 is wrong usage.
func givenTo[T int | int64 | float64](wrong *error, flag string, v *T) T {
	if v == nil {
		return 0
	}
	if *v == 0 && *wrong == nil {
		*wrong = shell.Usagef("--%s: want at least 1, not 0", flag)
	}
	return *v
}

// uses reports whether the load has one of these scenarios.
func (f *benchLoadFlags) uses(mix []load.Share, names ...string) bool {
	return slices.Contains(names, f.Scenario) || slices.ContainsFunc(mix, func(s load.Share) bool { return slices.Contains(names, s.Scenario) })
}

// load reads the flags. One that would do nothing is wrong usage.
func (f *benchLoadFlags) load(env shell.Env) (l load.Load, err error) {
	mix, err := parseMix(f.Mix)
	if err != nil {
		return l, err
	}
	if f.Deadline < time.Second || f.Deadline > 24*time.Hour {
		return l, shell.Usagef("--deadline: want 1s to 24h, not %v", f.Deadline)
	}
	if f.Concurrency == 0 {
		return l, shell.Usagef("--concurrency: want at least 1, not 0")
	}
	checks, newKeys := f.uses(mix, "limits-check"), f.uses(mix, "verify-key", "gateway") && len(f.Key) == 0
	for _, idle := range []struct {
		is   bool
		text string
	}{
		{f.Zipf != nil && f.Distribution != load.Zipf, "--zipf: needs --distribution zipf"},
		{f.Path != "" && !f.uses(mix, "gateway"), "--path: is for the scenario gateway"},
		{f.Limit != nil && !checks && !newKeys, "--limit: is for new keys of verify-key and gateway, and for limits-check; existing keys have their own limits"},
		{f.Window != nil && !checks && !newKeys, "--window: is for new keys of verify-key and gateway, and for limits-check; existing keys have their own limits"},
		{f.Keys != nil && len(f.Key) > 0 && !checks, "--keys: sets how many keys to create, but --key specifies existing keys"},
	} {
		if idle.is {
			return l, shell.Usagef("%s", idle.text)
		}
	}
	l = load.Load{
		Scenario: f.Scenario, Mix: mix, Concurrency: f.Concurrency, Addresses: f.Addresses, Distribution: f.Distribution, Path: f.Path,
		Timeout: f.Timeout, APIKeys: f.Key, Token: f.Token, Organization: f.Organization, Seed: f.Seed, Nodes: f.ClusterSize,
		Command: report.WithoutSecrets(slices.Concat([]string{"sluice"}, env.Args)), Version: env.Build.Version, Commit: env.Build.Commit,
		Progress: func(p load.Progress) { showProgress(f.progress(env), p) },
	}
	l.Users, l.Keys, l.ZipfExponent = givenTo(&err, "users", f.Users), givenTo(&err, "keys", f.Keys), givenTo(&err, "zipf", f.Zipf)
	l.Limit, l.Window = givenTo(&err, "limit", f.Limit), givenTo(&err, "window", f.Window)
	return l, err
}

// measure runs the load until it ends, a signal comes, or its time is over. A report may come with an error.
func (f *benchLoadFlags) measure(ctx context.Context, env shell.Env, load load.Load) (*load.Report, error) {
	ctx, stop := untilStopped(ctx)
	defer stop()
	ctx, cancel := context.WithTimeoutCause(ctx, f.Deadline, fmt.Errorf("not done within %v", f.Deadline))
	defer cancel()
	c, err := f.cluster(ctx, env)
	if err != nil {
		return nil, err
	}
	load.Targets, load.APIHost, load.Trust, load.Operators = c.targets, c.apiHost, c.trust, c.operators
	report, err := load.Run(ctx)
	if _, ok := errors.AsType[*option.Error](err); ok {
		return nil, shell.Usagef("%s", err.Error())
	}
	if len(report.Steps) > 0 && report.Provenance.Cluster.Seen > 0 { // other servers have no policies
		report.Notes = append(report.Notes, c.policyNotes(context.WithoutCancel(ctx), report)...)
	}
	if err == nil {
		err = report.Err()
	}
	if err != nil && len(report.Steps) == 0 {
		printNotes(env, report.Notes)
	}
	return report, err
}

// printNotes prints the notes of a report that has no figures. They say what the bench could not remove.
func printNotes(env shell.Env, notes []string) {
	for _, note := range notes {
		fmt.Fprintf(env.Stderr, "sluice bench: %s\n", note)
	}
}

// parseMix reads SCENARIO=WEIGHT.
func parseMix(parts []string) ([]load.Share, error) {
	var mix []load.Share
	for _, part := range parts {
		name, text, found := strings.Cut(part, "=")
		weight, err := strconv.Atoi(text)
		if !found || err != nil {
			return nil, shell.Usagef("--mix: want SCENARIO=WEIGHT, not %q", part)
		}
		mix = append(mix, load.Share{Scenario: name, Weight: weight})
	}
	return mix, nil
}

func showProgress(w io.Writer, p load.Progress) {
	switch {
	case p.Doing != "":
		fmt.Fprintf(w, "sluice bench: %s\n", p.Doing)
	case p.Second != nil:
		fmt.Fprintf(w, "sluice bench: %s\n", p.Second.Text())
	}
}
