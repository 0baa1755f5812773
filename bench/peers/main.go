package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"sluice/bench/compare"
	"sluice/bench/load"
	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/report"
)

// Exit codes are those of sluice.
const (
	exitDone   = 0
	exitFailed = 1
	exitUsage  = 2
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(code(run(ctx, os.Args[1:], os.Stdout, os.Stderr), os.Stderr))
}

// usageError is a mistake of the command line.
type usageError struct{ message string }

func (e *usageError) Error() string { return e.message }

func code(err error, stderr io.Writer) int {
	if err == nil {
		return exitDone
	}
	if errors.Is(err, flag.ErrHelp) {
		return exitDone
	}
	fmt.Fprintf(stderr, "peers: %v\n", err)
	var usage *usageError
	var options *option.Error
	if errors.As(err, &usage) || errors.As(err, &options) {
		return exitUsage
	}
	return exitFailed
}

// plan is what the command line asks for.
type plan struct {
	scenario, distribution           string
	peers                            []string // none: all that can be started
	rounds, concurrency, keys, nodes int
	limit, window                    int64
	duration, warmup                 time.Duration
	sluice, gubernator               string
	asJSON                           bool
	output, html                     string
	stderr                           io.Writer

	// Of the table of all promises: which rows, what a flood is spread over, the addresses of the load at hand (0: one), and
	// the command line.
	whole     bool
	only      *regexp.Regexp
	addresses int
	flood     int
	command   []string
	// Of single rows of the table: the keys of the rows "many keys", and the path of Gubernator's program.
	manyKeys          int
	gubernatorProgram string
	// Of the rows "limits by owner": how many owners there are, and their limits as local.ParseLimits reads them.
	owners      int
	ownerLimits string
	// Of the rows "HTTPS", "HTTP/2", "memory", "two builds" and "one counter": another binary of Sluice to compare with, or "".
	earlier string
	// Of the rows "HTTPS" and "HTTP/2": the directory for CPU profiles, or "".
	profiles string
	// Of the rows "memory": the idle connections.
	connections int
	// Of the rows "tokens": how many tokens are in use.
	tokens int
	// Of the rows "other nodes", "midnight" and "disk": the checks a second.
	rate int
	// Of the rows "latency": the checks a second, and each client's limit.
	latencyRate int
	clientLimit local.Limit
	// Of the row "instructions": the file with the stored counts, and whether to replace them.
	baseline string
	store    bool
}

func parse(args []string, stderr io.Writer) (*plan, error) {
	p := &plan{stderr: stderr, tokens: 20_000}
	flags := flag.NewFlagSet("peers", flag.ContinueOnError)
	flags.SetOutput(stderr)
	flags.StringVar(&p.scenario, "scenario", "verify-key", "verify-key, limits-check, or create-key, which is compared with bare Raft")
	flags.StringVar(&p.distribution, "distribution", load.Uniform, "distribution of keys over requests: uniform or zipf")
	names := flags.String("peers", "", "comma-separated peers to measure: "+strings.Join(peerNames(), ", ")+" (default: all that can be started)")
	flags.IntVar(&p.rounds, "rounds", 5, "number of rounds; each round measures all peers")
	flags.IntVar(&p.concurrency, "concurrency", 32, "requests in flight; 128 for create-key, unless given")
	flags.IntVar(&p.keys, "keys", 100, "keys that requests are spread over")
	flags.IntVar(&p.nodes, "nodes", 1, "nodes of the Sluice cluster (1 to 9); 3 for create-key, unless given")
	flags.Int64Var(&p.limit, "limit", option.MaxLimit, "limit of each key")
	flags.Int64Var(&p.window, "window", 1, "window of the limits in seconds; 1 or 60, which all peers have")
	flags.DurationVar(&p.duration, "duration", 3*time.Second, "duration of one peer's load in a round")
	flags.DurationVar(&p.warmup, "warmup", time.Second, "before each, not counted")
	flags.StringVar(&p.sluice, "sluice", "", "the sluice binary (default: built from these sources)")
	flags.StringVar(&p.gubernator, "gubernator", "", "URL of a gubernator's HTTP API, for limits-check")
	flags.BoolVar(&p.asJSON, "json", false, "print the report as JSON")
	flags.StringVar(&p.output, "output", "", "file to write the report into as JSON as well")
	flags.StringVar(&p.html, "html", "", "file to write the report into as a page as well")
	flags.BoolVar(&p.whole, "table", false, "measure every row of the table of promises and print its ratios")
	only := flags.String("only", "", "rows of -table whose names match this regular expression")
	flags.StringVar(&p.earlier, "earlier", "", "an earlier sluice binary, which takes turns in the rows \"HTTPS\", \"HTTP/2\", \"memory\", \"two builds\" and \"one counter\" of -table")
	flags.StringVar(&p.profiles, "profiles", "", "directory that gets a CPU profile of each turn of -sluice in the rows \"HTTPS\" and \"HTTP/2\" of -table")
	flags.IntVar(&p.connections, "connections", maxConnections, "idle connections in the rows \"memory\" of -table; there are a tenth as many streams")
	flags.IntVar(&p.addresses, "addresses", 1_000_000, "addresses of the flood of -table")
	flags.IntVar(&p.manyKeys, "many-keys", 300_000, "keys in use in the rows \"many keys\" of -table")
	flags.IntVar(&p.owners, "owners", 50_000, "owners in the rows of -table that have owners; each has one key")
	flags.StringVar(&p.ownerLimits, "owner-limits", ownerRate+"+"+ownerQuota, "limits of each owner in the rows \"limits by owner\", which the load must not reach")
	flags.IntVar(&p.rate, "rate", 5000, "checks a second in the rows \"other nodes\", \"midnight\" and \"disk\" of -table; 540 in the rows \"latency\", unless given")
	clientLimit := flags.String("client-limit", "100/second", "limit of each client in the rows \"latency\" of -table")
	flags.StringVar(&p.gubernatorProgram, "gubernator-program", "", "the gubernator binary, which -table starts three times (default: its rows are left out)")
	flags.StringVar(&p.baseline, "baseline", "", "file with counts that the row \"instructions\" of -table may exceed by 5 % at most")
	flags.BoolVar(&p.store, "store", false, "write the counts into the file of -baseline, and do not compare them")
	if err := flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return nil, err
		}
		return nil, &usageError{err.Error()}
	}
	wrong := func(format string, args ...any) (*plan, error) { return nil, &usageError{fmt.Sprintf(format, args...)} }
	if flags.NArg() > 0 {
		return wrong("unexpected argument %q", flags.Arg(0))
	}
	set := map[string]bool{}
	flags.Visit(func(f *flag.Flag) { set[f.Name] = true })
	for _, name := range []string{"scenario", "peers", "nodes", "limit", "window", "gubernator", "json", "html"} {
		if p.whole && set[name] {
			return wrong("-table: cannot be used with -%s", name)
		}
	}
	forTable := []string{"only", "earlier", "profiles", "connections", "addresses", "many-keys", "owners", "owner-limits", "rate", "client-limit", "gubernator-program"}
	if !p.whole && slices.ContainsFunc(forTable, func(name string) bool { return set[name] }) {
		return wrong("-%s are for -table", strings.Join(forTable, ", -"))
	}
	var err error
	p.only, err = regexp.Compile(*only)
	if err != nil {
		return wrong("-only: %v", err)
	}
	countsInstructions := p.whole && p.only.MatchString(instructionsRow)
	if p.baseline != "" && !countsInstructions {
		return wrong("-baseline is for the row %q of -table", instructionsRow)
	}
	if p.store && p.baseline == "" {
		return wrong("-store needs -baseline")
	}
	if p.profiles != "" && (p.duration < time.Second || p.duration > longestProfile || p.warmup > 0) {
		return wrong("-profiles: want -warmup 0s, and a -duration of 1s to %v", longestProfile)
	}
	if p.connections < 10 || p.connections > maxConnections {
		return wrong("-connections: want 10 to %d, not %d", maxConnections, p.connections)
	}
	if p.manyKeys < 1 || p.manyKeys > load.MaxKeys {
		return wrong("-many-keys: want 1 to %d, not %d", load.MaxKeys, p.manyKeys)
	}
	if p.owners < 1 || p.owners > load.MaxKeys {
		return wrong("-owners: want 1 to %d, not %d", load.MaxKeys, p.owners)
	}
	if p.rate < 1 || p.rate > load.MaxRate {
		return wrong("-rate: want 1 to %.0f, not %d", load.MaxRate, p.rate)
	}
	if _, err := local.ParseLimits(p.ownerLimits); err != nil {
		return wrong("-owner-limits: %v", err)
	}
	limits, err := local.ParseLimits(*clientLimit)
	isRate := err == nil && len(limits) == 1 && slices.Contains([]string{"second", "minute"}, limits[0].Per)
	if !isRate {
		return wrong("-client-limit: want N/second or N/minute, not %q", *clientLimit)
	}
	p.clientLimit, p.latencyRate = limits[0], lowRate
	if set["rate"] {
		p.latencyRate = p.rate
	}
	if p.addresses < 1 || p.addresses > load.MaxAddresses {
		return wrong("-addresses: want 1 to %d, not %d", load.MaxAddresses, p.addresses)
	}
	if p.scenario == createKey {
		if !set["nodes"] {
			p.nodes = 3
		}
		if !set["concurrency"] {
			p.concurrency = 128
		}
	}
	if *names != "" {
		p.peers = strings.Split(*names, ",")
	}
	for _, name := range p.peers {
		if !slices.Contains(peerNames(), name) {
			return wrong("-peers: there is no %q; there are %s", name, strings.Join(peerNames(), ", "))
		}
	}
	for _, peer := range allPeers() {
		if slices.Contains(p.peers, peer.name) && peer.name != gubernatorName && !peer.does(p.scenario) {
			return wrong("-peers: %s has no %s", peer.name, p.scenario)
		}
	}
	switch {
	case p.scenario != "verify-key" && p.scenario != "limits-check" && p.scenario != createKey:
		return wrong("-scenario: want verify-key, limits-check or create-key, not %q", p.scenario)
	case p.rounds < 1 || p.rounds > 100:
		return wrong("-rounds: want 1 to 100, not %d", p.rounds)
	case p.nodes < 1 || p.nodes > 9:
		return wrong("-nodes: want 1 to 9, not %d", p.nodes)
	case p.window != 1 && p.window != 60:
		return wrong("-window: want 1 or 60, not %d", p.window)
	case p.keys < 1 || p.concurrency < 1 || p.limit < 1 || p.warmup < 0:
		return wrong("-keys, -concurrency, -limit and -warmup: want at least 1, 1, 1 and 0s")
	case slices.Contains(p.peers, gubernatorName) && p.gubernator == "":
		return wrong("-gubernator: its URL is needed")
	case p.gubernator != "" && p.scenario != "limits-check":
		return wrong("-gubernator: it supports only limits-check")
	}
	return p, nil
}

func run(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	if len(args) > 0 {
		switch args[0] {
		case redisFrontCommand:
			return redisFront(ctx, args[1:], stdout)
		case latencyCommand:
			return latencyRow(ctx, os.Stdin, stdout, stderr)
		case raftNodeCommand:
			return raftNode(ctx, args[1:], stdout)
		}
	}
	p, err := parse(args, stderr)
	if err != nil {
		return err
	}
	p.command = report.WithoutSecrets(append([]string{"peers"}, args...))
	output, err := report.NewFile(p.output)
	if err != nil {
		return fmt.Errorf("-output: %w", err)
	}
	defer output.Discard()
	page, err := report.NewFile(p.html)
	if err != nil {
		return fmt.Errorf("-html: %w", err)
	}
	defer page.Discard()
	if p.whole {
		return p.table(ctx, stdout, output)
	}
	report, err := p.run(ctx, report.WithoutSecrets(append([]string{"peers"}, args...)))
	if report == nil {
		return err
	}
	printed := report.WriteText
	if p.asJSON {
		printed = report.WriteJSON
	}
	return errors.Join(err, printed(stdout), output.Write(report.WriteJSON), page.Write(report.WriteHTML))
}

// run starts the peers, measures them in turn, and ends them.
func (p *plan) run(ctx context.Context, command []string) (peers *compare.PeersReport, err error) {
	dir, err := os.MkdirTemp("", "sluice-peers-")
	if err != nil {
		return nil, fmt.Errorf("make a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	peers = &compare.PeersReport{
		Kind: report.KindPeers, Schema: report.SchemaReport, Provenance: report.NewProvenance(command, "", commitOf(ctx)), Scenario: p.scenario,
		Concurrency: p.concurrency, Seconds: p.duration.Seconds(), Keys: p.keys, Reference: floorName, Subject: sluiceName,
	}
	peers.Provenance.Cluster.Nodes = p.nodes
	if p.scenario == createKey {
		peers.Reference = raftName
	}
	var servers []*server
	defer func() {
		for _, s := range slices.Backward(servers) {
			s.stop()
		}
	}()
	for _, peer := range allPeers() {
		if len(p.peers) > 0 && !slices.Contains(p.peers, peer.name) || !peer.does(p.scenario) {
			continue
		}
		fmt.Fprintf(p.stderr, "peers: starting %s\n", peer.name)
		s, err := peer.start(ctx, p, dir)
		var missing *local.MissingError
		if errors.As(err, &missing) && len(p.peers) == 0 {
			fmt.Fprintf(p.stderr, "peers: left out: %s: %v\n", peer.name, err)
			peers.Notes = append(peers.Notes, fmt.Sprintf("left out: %s: %v", peer.name, err))
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("start %s: %w", peer.name, err)
		}
		s.name = peer.name
		servers = append(servers, s)
		peers.Peers = append(peers.Peers, compare.Peer{Name: peer.name, Describe: peer.describe, Version: s.version})
	}
	measured, err := p.takeTurns(ctx, p.scenario, servers, func(s *server) (compare.PeerRound, error) {
		round, cluster, err := p.measure(ctx, s)
		if s.name == sluiceName {
			peers.Provenance.Cluster = cluster
		}
		return round, err
	})
	if err != nil {
		return nil, err
	}
	for i := range measured {
		peers.Peers[i].Rounds = measured[i].Rounds
	}
	return peers, nil
}

// commitOf is that of the sources, "" if they are in no repository.
func commitOf(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "git", "describe", "--always", "--exclude=*", "--abbrev=12", "--dirty=.dirty").Output()
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(out))
}

// measure sends one round.
func (p *plan) measure(ctx context.Context, s *server) (compare.PeerRound, report.Cluster, error) {
	if s.load != nil {
		round, err := s.load(ctx)
		return round, report.Cluster{}, err
	}
	var first, last local.Usage
	var ownFirst, ownLast time.Duration
	var operators []load.Operator
	if c := cmp.Or(s.behind, s).cluster; c != nil {
		operators = append(operators, c.Operator())
	}
	measured, err := load.Load{
		Operators: operators, Targets: s.targets, Scenario: p.scenario, Duration: p.duration, Warmup: cmp.Or(p.warmup, -1), Concurrency: p.concurrency, Keys: p.keys,
		Distribution: p.distribution, Limit: p.limit, Window: p.window, APIKeys: s.keys, Token: s.token, Check: s.check, Nodes: len(s.targets), Addresses: p.flood,
		Progress: func(done load.Progress) {
			switch {
			case done.Begun:
				first, ownFirst = s.usage(), ownCPU()
			case done.Step != nil:
				last, ownLast = s.usage(), ownCPU()
			}
		},
	}.Run(ctx)
	if err != nil {
		return compare.PeerRound{}, report.Cluster{}, err
	}
	f := &measured.Steps[0].Figures
	each := func(d time.Duration) float64 {
		return float64(d.Microseconds()) / float64(max(f.Admitted+f.Refused+f.Failed, 1))
	}
	return compare.PeerRound{
		Throughput: f.Throughput, P50Micros: f.Typical().P50Micros, P99Micros: f.Typical().P99Micros, Admitted: f.Admitted, Refused: f.Refused, Failed: f.Failed,
		ServerMicros: each(last.CPU - first.CPU), ClientMicros: each(ownLast - ownFirst),
	}, measured.Provenance.Cluster, nil
}
