package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"sluice/bench/compare"
	"sluice/bench/local"
	"sluice/bench/report"
)

// row is one promise: a kind of load, what is measured, and what it is compared with, in turn.
type row struct {
	Name string `json:"name"`
	// Least is the least ratio of answers a second, 0 if there is none; P99 the greatest of the p99.
	Least float64 `json:"least,omitempty"`
	P99   float64 `json:"p99,omitempty"`
	// MostCPU is the greatest ratio of the servers' CPU time for a request, 0 if there is none.
	MostCPU float64 `json:"most_cpu,omitempty"`
	// Reference and Subject are what the ratio is of.
	Reference compare.Peer `json:"reference,omitzero"`
	Subject   compare.Peer `json:"subject,omitzero"`
	// AddressBytes is by how much the subject's resident memory grew for each address that it saw.
	AddressBytes float64 `json:"address_bytes,omitempty"`
	LeftOut      string  `json:"left_out,omitempty"`
	// Failed counts the failed requests of the reference and the subject.
	Failed   int64     `json:"failed"`
	HalfLoad *halfLoad `json:"half_load,omitempty"`
	Latency  *latency  `json:"latency,omitempty"`
	// OtherNodes takes the place of the reference and the subject in a row that compares the nodes of one cluster.
	OtherNodes *otherNodes `json:"other_nodes,omitempty"`
	// Midnight and Disk do so in the rows that watch one server under a fixed load.
	Midnight *midnight `json:"midnight,omitempty"`
	Disk     *disk     `json:"disk,omitempty"`
	// Memory does so in the rows that keep connections open.
	Memory *memory `json:"memory,omitempty"`
	// Counting does so in the rows that follow a quick client.
	Counting *counting `json:"counting,omitempty"`
	// Instructions does so in the row that counts them.
	Instructions instructions `json:"instructions,omitempty"`

	group              string // rows that follow each other with the same group are measured in the same rounds
	atHalfLoad         bool
	ownerLimits        string // "" for those of -owner-limits
	scenario           string // "" if the servers bring their own load
	limit, window      int64
	addresses, keys    int
	reference, subject func(ctx context.Context, p *plan, dir string) (*server, error)
	// The rows of a group share the servers that have the same name. The defaults are "reference" and "subject".
	referenceName, subjectName string
	referenceAt, subjectAt     int // the indexes among the group's servers, once these run
}

// rows are all of them. A flood is spread over -addresses.
func (p *plan) rows() []row {
	cluster := func(nodes int, variables ...string) func(context.Context, *plan, string) (*server, error) {
		return func(ctx context.Context, p *plan, dir string) (*server, error) {
			return startCluster(ctx, p, dir, nodes, variables...)
		}
	}
	one := cluster(1)
	unseen := func(algorithm string) func(context.Context, *plan, string) (*server, error) {
		return cluster(1, "SLUICE_AUTH__CREDENTIAL_CACHE=false", "SLUICE_AUTH__SIGNING_ALGORITHM="+algorithm)
	}
	basicLimit := func(algorithm string) starter {
		return clusterWithKeys(3, "SLUICE_LIMITS__API_KEY__LIMIT=100", "SLUICE_LIMITS__API_KEY__ALGORITHM="+algorithm)
	}
	threeNodesTo := func(name string, least float64, reference starter) row {
		const group = "limits by owner, 3 nodes"
		return row{
			Name: group + " to " + name, Least: least, group: group, atHalfLoad: true, limit: manyLimit, window: 60, keys: p.owners,
			referenceName: name, reference: reference, subject: clusterWithOwners(3, p.ownerLimits),
		}
	}
	freeTierTo := func(name string, least float64, reference starter) row {
		const group = "limits by owner, 100 a day,"
		return row{
			Name: group + " to " + name, Least: least, group: group, ownerLimits: freeTier, limit: manyLimit, window: 60, keys: p.owners,
			referenceName: name, reference: reference, subject: clusterWithOwners(3, freeTier),
		}
	}
	ratesTo := func(name string, reference starter) row {
		const group = "rates by owner, 3 nodes"
		return row{
			Name: group + " to " + name, group: group, ownerLimits: ownerRate, limit: manyLimit, window: 60, keys: p.owners,
			referenceName: name, reference: reference, subject: clusterWithOwners(3, ownerRate),
		}
	}
	rows := []row{
		ratesTo("Redis", redisWithOwners),
		ratesTo("Redis with the same promises", redisWithSamePromises),
		{Name: "verify, JWT", Least: 0.75, P99: 1.3, scenario: "verify-jwt", reference: startFloor, subject: one},
		{Name: "verify, key", Least: 0.75, P99: 1.3, scenario: "verify-key", reference: startFloor, subject: one},
		{Name: "verify, anonymous, 1000 addresses", scenario: "verify-anonymous", reference: startFloor, subject: one},
		{Name: "verify, HS256 never seen", Least: 0.5, scenario: "verify-jwt", reference: startFloor, subject: unseen("HS256")},
		{Name: "verify, EdDSA never seen", scenario: "verify-jwt", reference: startFloor, subject: unseen("EdDSA")},
		{Name: "verify, ES256 never seen", scenario: "verify-jwt", reference: startFloor, subject: unseen("ES256")},
		{Name: "limits check, 1 node", scenario: "limits-check", reference: startFloor, subject: one},
		{Name: "limits check, 3 nodes", scenario: "limits-check", reference: startFloor, subject: cluster(3)},
		{Name: "limits check, 3 nodes to 3 floors", scenario: "limits-check", reference: threeFloors, subject: cluster(3)},
		{Name: "limits check, 3 floors to 1", scenario: "limits-check", reference: startFloor, subject: threeFloors},
		{Name: "limits check, 1 node to Redis", Least: 3, P99: 2.0 / 3, scenario: "limits-check", reference: startRedis, subject: one},
		{Name: "refusals", Least: 0.75, scenario: "verify-key", limit: 1, window: 3600, reference: startFloor, subject: one},
		{Name: "anonymous flood", Least: 0.6, scenario: "verify-anonymous", addresses: p.addresses, reference: startFloor, subject: one},
		{Name: "nginx auth_request", Least: 0.85, scenario: "verify-key", reference: behindNginx(startFloor), subject: behindNginx(one)},
		{Name: "many keys, 1 node to Redis", Least: 1.5, limit: manyLimit, window: 60, keys: p.manyKeys, reference: redisWithKeys, subject: clusterWithKeys(1)},
		{Name: "many keys, 3 nodes to Redis", Least: 1.5, limit: manyLimit, window: 60, keys: p.manyKeys, reference: redisWithKeys, subject: clusterWithKeys(3)},
		{Name: "limits by owner, 1 node to Redis", Least: 1.3, keys: p.owners, reference: redisWithOwners, subject: clusterWithOwners(1, p.ownerLimits)},
		threeNodesTo("Redis", 1.3, redisWithOwners),
		threeNodesTo("Redis with the same promises", 2, redisWithSamePromises),
		freeTierTo("Redis", 0, redisWithOwners),
		freeTierTo("Redis with the same promises", 1, redisWithSamePromises),
		freeTierTo("no quota", 0, clusterWithOwners(3, local.NoLimits)),
		{Name: "quota to no quota, 3 nodes", keys: p.owners, reference: clusterWithOwners(3, local.NoLimits), subject: clusterWithOwners(3, ownerQuota)},
		{Name: "balance to no balance, 3 nodes", keys: p.owners, reference: clusterWithOwners(3, local.NoLimits), subject: clusterWithOwners(3, ownerBalance)},
		{Name: "token bucket to sliding window, 3 nodes", MostCPU: 1.15, keys: p.owners, reference: basicLimit("sliding_window"), subject: basicLimit("token_bucket")},
		{Name: "GetRateLimits to Gubernator", Least: 7, reference: threeGubernators, subject: asGubernator},
		{Name: "GetRateLimits with a key to Gubernator", reference: threeGubernators, subject: asGubernatorWithKey},
	}
	return slices.Concat(rows, latencyRows(), p.httpsRows(), p.http2Rows(), p.memoryRows(), p.buildRows(), p.countingRows(), tokenRows(), sessionRows(),
		otherNodesRows(), p.midnightRows(), diskRows(), []row{{Name: instructionsRow, Instructions: instructions{}}})
}

// groups returns the rows that -only selects. The rows of a group are measured together.
func (p *plan) groups() (groups [][]row) {
	previous := ""
	for _, r := range p.rows() {
		if !p.only.MatchString(r.Name) {
			continue
		}
		if r.group == "" || r.group != previous {
			groups = append(groups, nil)
		}
		last := len(groups) - 1
		groups[last] = append(groups[last], r)
		previous = r.group
	}
	return groups
}

// table measures all rows, one after the other, each in rounds of its reference and its subject, and prints their ratios. What is measured before
// an error is printed as well.
func (p *plan) table(ctx context.Context, stdout io.Writer, output *report.File) (err error) {
	dir, err := os.MkdirTemp("", "sluice-peers-")
	if err != nil {
		return fmt.Errorf("make a directory: %w", err)
	}
	defer os.RemoveAll(dir)
	if p.sluice, err = sluiceProgram(ctx, p, dir); err != nil {
		return err
	}
	var done []row
	for i, rows := range p.groups() {
		if err = p.measureGroup(ctx, rows, filepath.Join(dir, strconv.Itoa(i))); err != nil {
			err = fmt.Errorf("%s: %w", rows[0].Name, err)
			break
		}
		done = append(done, rows...)
	}
	for _, r := range done {
		if r.Failed > 0 {
			err = errors.Join(err, fmt.Errorf("%s: %d requests failed", r.Name, r.Failed))
		}
	}
	if len(done) == 0 && err == nil {
		return &usageError{"-only: no row has " + strconv.Quote(p.only.String()) + " in its name"}
	}
	provenance := report.NewProvenance(p.command, "", commitOf(ctx))
	return errors.Join(err, p.printRows(stdout, provenance, done), p.applyBaseline(done), output.Write(func(w io.Writer) error {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(struct {
			Kind       string            `json:"kind"`
			Provenance report.Provenance `json:"provenance"`
			Rows       []row             `json:"rows"`
		}{"table", provenance, done})
	}))
}

// measureGroup fills in the rows of a group. If a server is not installed, they are left out.
func (p *plan) measureGroup(ctx context.Context, rows []row, home string) error {
	var err error
	switch first := &rows[0]; {
	case first.OtherNodes != nil:
		err = p.measureOtherNodes(ctx, first, home)
	case first.Midnight != nil:
		err = p.measureMidnights(ctx, first, home)
	case first.Disk != nil:
		err = p.measureDisk(ctx, first, home)
	case first.Latency != nil:
		err = p.measureLatency(ctx, first, home)
	case first.Memory != nil:
		err = p.measureMemory(ctx, first, home)
	case first.Counting != nil:
		err = p.measureCounting(ctx, rows, home)
	case first.Instructions != nil:
		err = p.countInstructions(ctx, first, home)
	default:
		err = p.measureRows(ctx, rows, home)
	}
	if missing, found := errors.AsType[*local.MissingError](err); found {
		for i := range rows {
			rows[i].LeftOut = missing.Error()
		}
		return nil
	}
	return err
}

// stopAll ends a server and what is behind it.
func (s *server) stopAll() {
	s.stop()
	if s.behind != nil {
		s.behind.stopAll()
	}
}

// nginx asks another server about every request first, over connections that are kept.
const (
	nginxChecker = `upstream check { server %s; keepalive 64; keepalive_requests 10000; }`
	nginxAuth    = `location / { auth_request /check; }
    location = /check {
      internal;
      proxy_pass http://check/api/v1/auth/verify?anonymous=deny;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_set_header Content-Length "";
      proxy_pass_request_body off;
    }`
)

// behindNginx is nginx that asks what start starts about every request.
func behindNginx(start func(context.Context, *plan, string) (*server, error)) func(context.Context, *plan, string) (*server, error) {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		if _, err := local.Find("nginx", "nginx"); err != nil {
			return nil, err
		}
		behind, err := start(ctx, p, dir)
		if err != nil {
			return nil, err
		}
		s, err := startNginxWith(ctx, p, dir, fmt.Sprintf(nginxChecker, strings.TrimPrefix(behind.targets[0], "http://")), nginxAuth)
		if err != nil {
			behind.stopAll()
			return nil, err
		}
		s.behind, s.keys = behind, behind.keys
		return s, nil
	}
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	slices.Sort(values)
	n := len(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}

func figuresOf[T any](rounds []T, figure func(*T) float64) []float64 {
	values := make([]float64, len(rounds))
	for i := range rounds {
		values[i] = figure(&rounds[i])
	}
	return values
}

func medianOf[T any](rounds []T, figure func(*T) float64) float64 {
	return median(figuresOf(rounds, figure))
}

func throughputOf(r *compare.PeerRound) float64 { return r.Throughput }
func p50Of(r *compare.PeerRound) float64        { return r.P50Micros }
func p99Of(r *compare.PeerRound) float64        { return r.P99Micros }

// printRows prints the ratios of all rows.
func (p *plan) printRows(w io.Writer, provenance report.Provenance, rows []row) error {
	fmt.Fprintf(w, "%s\n%s, %s, %d cores, commit %s\n", strings.Join(provenance.Command, " "), provenance.Go, provenance.CPU, provenance.CPUs, provenance.Commit)
	var pairs, latencies, clusters, midnights, disks, memories, clients []row
	var counts row
	for _, r := range rows {
		switch {
		case r.OtherNodes != nil:
			clusters = append(clusters, r)
		case r.Midnight != nil:
			midnights = append(midnights, r)
		case r.Disk != nil:
			disks = append(disks, r)
		case r.Latency != nil:
			latencies = append(latencies, r)
		case r.Memory != nil:
			memories = append(memories, r)
		case r.Counting != nil:
			clients = append(clients, r)
		case r.Instructions != nil:
			counts = r
		default:
			pairs = append(pairs, r)
		}
	}
	if len(pairs)+len(latencies)+len(clusters)+len(midnights)+len(disks) > 0 {
		fmt.Fprintf(w, "Medians of %d rounds of %v.\n", p.rounds, p.duration)
	}
	return errors.Join(printPairs(w, pairs), printLatencies(w, latencies), printOtherNodes(w, clusters), printMidnights(w, midnights), printDisks(w, disks),
		printMemory(w, memories), printCounting(w, clients), printInstructions(w, &counts))
}

// printPairs prints a table of rows that have a reference and a subject.
func printPairs(w io.Writer, rows []row) error {
	if len(rows) == 0 {
		return nil
	}
	out := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(out, "\nrow\treference/s\tsubject/s\tratio (least-greatest)\twanted\tp99 ms\tp99 ratio\twanted\tby CPU time\tserver CPU us (later)\treference CPU us (later)\tratio\twanted\tother cores\tfailed\t")
	for i := range rows {
		r := &rows[i]
		if r.LeftOut != "" {
			fmt.Fprintf(out, "%s\tleft out: %s\t\t\t\t\t\t\t\t\t\t\t\t\t\t\n", r.Name, r.LeftOut)
			continue
		}
		ratios := compare.Ratios(&r.Subject, &r.Reference, throughputOf)
		if len(ratios) == 0 { // all requests failed
			ratios = []float64{math.NaN()}
		}
		// What two cores that are busy with nothing else would give: all that one request costs, client and server.
		cost := func(m *compare.PeerRound) float64 { return m.ServerMicros + m.ClientMicros }
		server := func(m *compare.PeerRound) float64 { return m.ServerMicros }
		fmt.Fprintf(out, "%s\t%.0f\t%.0f\t", r.Name, medianOf(r.Reference.Rounds, throughputOf), medianOf(r.Subject.Rounds, throughputOf))
		fmt.Fprintf(out, "%.2f (%.2f-%.2f)\t%s\t", median(ratios), slices.Min(ratios), slices.Max(ratios), bound(">=", r.Least))
		fmt.Fprintf(out, "%.1f\t", medianOf(r.Subject.Rounds, p99Of)/1000)
		fmt.Fprintf(out, "%.2f\t%s\t", median(compare.Ratios(&r.Subject, &r.Reference, p99Of)), bound("<=", r.P99))
		fmt.Fprintf(out, "%.2f\t", median(compare.Ratios(&r.Reference, &r.Subject, cost)))
		later := func(m *compare.PeerRound) float64 { return m.LaterMicros }
		for _, rounds := range [][]compare.PeerRound{r.Subject.Rounds, r.Reference.Rounds} {
			fmt.Fprintf(out, "%.1f (%.1f)\t", medianOf(rounds, server), medianOf(rounds, later))
		}
		others := figuresOf(slices.Concat(r.Subject.Rounds, r.Reference.Rounds), func(m *compare.PeerRound) float64 { return m.OtherCores })
		fmt.Fprintf(out, "%.2f\t%s\t", median(compare.Ratios(&r.Subject, &r.Reference, server)), bound("<=", r.MostCPU))
		fmt.Fprintf(out, "%.2f\t%d\t\n", slices.Max(others), r.Failed)
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("print the table: %w", err)
	}
	for i := range rows {
		if r := &rows[i]; r.AddressBytes != 0 {
			fmt.Fprintf(w, "%s: %.0f bytes of resident memory for each address (wanted <= 150)\n", r.Name, r.AddressBytes)
		}
		if r := &rows[i]; r.HalfLoad != nil {
			r.HalfLoad.print(w, r.Name)
		}
	}
	_, err := fmt.Fprintln(w, "\nBy CPU time: what a request costs client and reference, over what it costs client and subject.\n"+
		"Later: the part of the CPU time that a server used after its turn.\n"+
		"Other cores: the most that a waiting server used during a turn. Above 0.10, the comparison is not fair.")
	return err
}

func bound(sign string, v float64) string {
	if v == 0 {
		return "-"
	}
	return sign + strconv.FormatFloat(v, 'f', 2, 64)
}
