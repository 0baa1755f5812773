package scale

import (
	"context"
	"errors"
	"slices"
	"time"

	"sluice/bench/apiclient"
	"sluice/bench/local"
	"sluice/bench/option"
	"sluice/bench/report"
)

// Keys measures the forward-auth check against the number of credentials in use.
//
// Two clusters take turns. One grows through all sizes. The other, the reference, always has 100 credentials in use. They are
// separate because nodes defer work: in one cluster, the reference would pay for the load before it.
type Keys struct {
	Setup
	Credential    string   // "keys" or "tokens"
	Sizes         []int    // numbers of credentials in use
	Nodes         []int    // sizes of the clusters
	Distributions []string // "uniform", "zipf"
	// Revoke says what is revoked beside the load: "none", "keys" or "sessions". Each element gives a row.
	Revoke      []string
	Revocations int // a second
	Connections int
	Duration    time.Duration // of one load of the growing cluster
}

// referenceSize is the number of credentials that the reference cluster uses.
const referenceSize = 100

// Values of the options.
const (
	uniform  = "uniform"
	zipf     = "zipf"
	none     = "none"
	keys     = "keys"
	tokens   = "tokens"
	sessions = "sessions"
)

// Run measures every combination of the options. After an error or an interruption, it returns the rows that are complete.
func (k *Keys) Run(ctx context.Context) (*KeysReport, error) {
	if err := k.check(func(wrong func(string, ...any)) {
		checkNames(wrong, "credential", []string{k.Credential}, keys, tokens)
		checkNumbers(wrong, "keys", k.Sizes, maxKeys)
		checkNumbers(wrong, "nodes", k.Nodes, maxNodes)
		checkNames(wrong, "distribution", k.Distributions, uniform, zipf)
		checkNames(wrong, "revoke", k.Revoke, none, keys, sessions)
		option.CheckRange(wrong, "revocations", k.Revocations, 1, 1000)
		checkLoad(wrong, k.Connections, k.Duration)
		if k.Credential == tokens && k.Organizations > 1 {
			wrong("organizations: is for keys, not for tokens")
		}
	}); err != nil {
		return nil, err
	}
	r := &KeysReport{
		Header: k.header(ctx, "keys"), Credential: k.Credential, Organizations: k.Organizations, Connections: k.Connections, Seconds: k.Duration.Seconds(),
	}
	for _, nodes := range ascending(k.Nodes) {
		if err := k.measureCluster(ctx, r, nodes); err != nil {
			return r, err
		}
	}
	return r, r.err()
}

// measureCluster adds the rows of all sizes for one number of nodes.
func (k *Keys) measureCluster(ctx context.Context, r *KeysReport, nodes int) error {
	k.tell("starting two clusters of %s", report.Plural(nodes, "node"))
	reference, err := k.startSubject(ctx, nodes, referenceSize)
	if err != nil {
		return err
	}
	defer reference.close()
	growing, err := k.startSubject(ctx, nodes, slices.Max(k.Sizes))
	if err != nil {
		return err
	}
	defer growing.close()
	if _, err := k.grow(ctx, r, reference, referenceSize); err != nil {
		return err
	}
	for _, size := range ascending(k.Sizes) {
		first, err := k.grow(ctx, r, growing, size)
		if err != nil {
			return err
		}
		r.FirstUses = append(r.FirstUses, first)
		for _, distribution := range k.Distributions {
			if err := k.measureRows(ctx, r, growing, reference, distribution); err != nil {
				return err
			}
		}
	}
	return nil
}

// grow adds credentials until the cluster has so many. Then it uses each new credential once on every node.
func (k *Keys) grow(ctx context.Context, r *KeysReport, s *subject, size int) (first FirstUse, err error) {
	had := s.size
	k.tell("adding %s %s", count(size-had), k.Credential)
	if err := s.grow(ctx, size); err != nil {
		return first, err
	}
	if size > referenceSize {
		if err := s.AwaitIdle(ctx); err != nil {
			return first, err
		}
	}
	k.tell("using each of them once on every node")
	first = FirstUse{Nodes: len(s.URLs), Size: size, New: size - had}
	first.Sample, err = r.measure(s.Pids, func() (local.Result, error) { return s.loop.Each(ctx, had, size) })
	return first, err
}

// measureRows adds one row for each element of Revoke. The rows take turns, and each round begins with another row.
func (k *Keys) measureRows(ctx context.Context, r *KeysReport, growing, reference *subject, distribution string) error {
	rows, victims := make([]KeysRow, len(k.Revoke)), make([][]victim, len(k.Revoke))
	perRound := max(int(float64(k.Revocations)*k.Duration.Seconds()), 1)
	for i, what := range k.Revoke {
		rows[i] = KeysRow{Nodes: len(growing.URLs), Size: growing.size, Distribution: distribution, Revoke: what}
		if what == none {
			continue
		}
		rows[i].Revocations = k.Revocations
		k.tell("creating %s %s to revoke", count(perRound*k.Rounds), what)
		var err error
		if victims[i], err = growing.makeVictims(ctx, what, perRound*k.Rounds); err != nil {
			return err
		}
	}
	// The first load after a pause pays for work that has piled up, and for a heap that must grow again.
	if err := k.measureRound(ctx, r, &KeysRow{Distribution: distribution}, growing, reference, nil); err != nil {
		return err
	}
	for round := range k.Rounds {
		for turn := range rows {
			i := (round + turn) % len(rows)
			row, share := &rows[i], len(victims[i])/k.Rounds
			if err := k.measureRound(ctx, r, row, growing, reference, victims[i][round*share:][:share]); err != nil {
				return err
			}
			k.tell("%s %s, %s, round %d of %d: %s µs, reference %s µs", count(row.Size), k.Credential, row.name(), round+1, k.Rounds,
				report.Digits(row.Rounds[round].CPU), report.Digits(row.Reference[round].CPU))
		}
	}
	quiet := slices.Index(k.Revoke, none)
	for i := range rows {
		rows[i].Ratio = ratio(rows[i].Rounds, rows[i].Reference, cpuOf)
		if quiet >= 0 && rows[i].Revoke != none {
			rows[i].RatioToQuiet = ratio(rows[i].Rounds, rows[quiet].Rounds, cpuOf)
		}
	}
	r.Rows = append(r.Rows, rows...)
	return nil
}

// measureRound loads the growing cluster while it revokes the victims, and then loads the reference for a third of the time.
// The row is charged with the growing cluster's processor time during both loads, so that deferred work counts.
func (k *Keys) measureRound(ctx context.Context, r *KeysReport, row *KeysRow, growing, reference *subject, victims []victim) error {
	before := local.UsageOf(growing.Pids...).CPU
	revoked := make(chan error, 1)
	go func() { revoked <- growing.revoke(ctx, victims, k.Revocations) }()
	watching, stopWatching := context.WithCancel(ctx)
	peak := make(chan Memory, 1)
	go func() {
		most := growing.memory()
		for apiclient.Pause(watching, 250*time.Millisecond) == nil {
			most = most.max(growing.memory())
		}
		peak <- most
	}()
	result, err := growing.loop.Random(ctx, growing.size, row.Distribution == zipf, k.Duration)
	stopWatching()
	memory := growing.memory()
	row.Memory, row.Peak = append(row.Memory, memory), row.Peak.max(memory).max(<-peak)
	if err := errors.Join(err, <-revoked); err != nil {
		return err
	}
	paired, err := r.measure(reference.Pids, func() (local.Result, error) { return reference.loop.Random(ctx, referenceSize, false, k.Duration/3) })
	if err != nil {
		return err
	}
	row.Rounds = append(row.Rounds, r.sample(result, local.UsageOf(growing.Pids...).CPU-before))
	row.Reference = append(row.Reference, paired)
	return nil
}
