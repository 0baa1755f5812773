// Command clients compares Sluice's clients with the fastest Redis clients that we know, as an application calls them.
//
//	go -C bench/peers run ./clients -sluice ../../sluice
//
// It needs redis-server, Node.js and npm. It starts three nodes and a Redis on this machine, and runs the contenders in alternating rounds.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"text/tabwriter"
	"time"
)

// A row is one kind of load. Each caller makes one call after another, for random keys.
type row struct {
	Language, Call string
	Callers, Limit int
}

func (r row) String() string {
	return fmt.Sprintf("%s, %s, %d callers, %d a minute", r.Language, r.Call, r.Callers, r.Limit)
}

func rows() (list []row) {
	for _, language := range []string{"Go", "Node.js"} {
		list = append(list, row{language, "check", 256, 1000}, row{language, "check", 256, 100}, row{language, "check", 16, 1000},
			row{language, "check", 1, 1000}, row{language, "verify", 256, 1000})
	}
	return list
}

type options struct {
	sluice string
	only   *regexp.Regexp
	rounds int
	turn   time.Duration
	tls    bool
}

func main() {
	o := options{only: regexp.MustCompile("")}
	flag.StringVar(&o.sluice, "sluice", "sluice", "the program")
	flag.IntVar(&o.rounds, "rounds", 5, "how many turns each contender gets in each row")
	flag.DurationVar(&o.turn, "turn", 2*time.Second, "how long a turn is measured, after half as long a warm-up")
	flag.BoolVar(&o.tls, "tls", false, "use TLS with Sluice and with Redis")
	flag.Func("only", "a regular expression for the rows", func(text string) (err error) {
		o.only, err = regexp.Compile(text)
		return err
	})
	work := flag.String("work", "", "makes this process the application of one turn")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	var err error
	if *work != "" {
		err = runWorker(ctx, *work)
	} else {
		err = compare(ctx, o)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func compare(ctx context.Context, o options) (err error) {
	s, err := startServers(ctx, o)
	defer func() { err = errors.Join(err, s.stop()) }()
	if err != nil {
		return err
	}
	out := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "load\tRedis: calls/s; µs application + server; p99 ms\tSluice\tratio (range)")
	for _, r := range rows() {
		if !o.only.MatchString(r.String()) {
			continue
		}
		results := map[string][]result{}
		var ratios []float64
		for round := range o.rounds {
			for _, contender := range [][]string{{"redis", "sluice"}, {"sluice", "redis"}}[round%2] {
				got, err := s.turn(ctx, r, contender, o.turn)
				if err != nil {
					return fmt.Errorf("%v, %s: %w", r, contender, err)
				}
				results[contender] = append(results[contender], got)
			}
			ratios = append(ratios, results["sluice"][round].rate()/results["redis"][round].rate())
		}
		slices.Sort(ratios)
		fmt.Fprintf(out, "%v\t%v\t%v\t%.2f (%.2f to %.2f)\n", r, median(results["redis"]), median(results["sluice"]), ratios[len(ratios)/2], ratios[0], slices.Max(ratios))
	}
	return out.Flush()
}
