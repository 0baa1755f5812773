package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"sluice/bench/apiclient"
	"sluice/bench/compare"
	"sluice/bench/fixture"
	"sluice/bench/local"
	"sluice/bench/option"
)

// measureRows fills in rows that have the same load. All their servers take turns in the same rounds.
func (p *plan) measureRows(ctx context.Context, rows []row, home string) error {
	first := &rows[0]
	q := *p
	q.scenario = first.scenario
	if first.limit > 0 {
		q.limit, q.window = first.limit, first.window
	}
	if first.keys > 0 {
		q.keys = first.keys
	}
	if first.ownerLimits != "" {
		q.ownerLimits = first.ownerLimits
	}
	servers, err := q.startAll(ctx, rows, home)
	for _, s := range servers {
		defer s.stopAll()
	}
	if err != nil {
		return err
	}
	subject := servers[first.subjectAt]
	if first.addresses > 0 {
		// What a server keeps once it is busy is not for addresses.
		q.flood = 1000
		if _, _, err := q.measure(ctx, subject); err != nil {
			return fmt.Errorf("warm the subject up: %w", err)
		}
	}
	q.flood = first.addresses
	before := subject.usage().Resident
	peers, err := q.takeTurns(ctx, cmp.Or(first.group, first.Name), servers, func(s *server) (compare.PeerRound, error) {
		round, _, err := q.measure(ctx, s)
		return round, err
	})
	if err != nil {
		return err
	}
	for i := range rows {
		rows[i].Reference, rows[i].Subject = peers[rows[i].referenceAt], peers[rows[i].subjectAt]
	}
	if first.addresses > 0 {
		first.AddressBytes = float64(subject.usage().Resident-before) / max(addressesSeen(first), 1)
	}
	if first.atHalfLoad {
		if err := q.measureHalfLoad(ctx, rows, servers); err != nil {
			return err
		}
	}
	for i := range rows {
		rows[i].Failed = servers[rows[i].referenceAt].failed + servers[rows[i].subjectAt].failed
	}
	return nil
}

// startAll starts each server that the rows name once, and notes its index in the rows. The caller stops the servers, also after an error.
func (p *plan) startAll(ctx context.Context, rows []row, home string) (servers []*server, err error) {
	find := func(name string, start starter) (int, error) {
		if at := slices.IndexFunc(servers, func(s *server) bool { return s.name == name }); at >= 0 {
			return at, nil
		}
		s, err := p.startFor(ctx, &rows[0], start, filepath.Join(home, strconv.Itoa(len(servers))))
		if err != nil {
			return 0, fmt.Errorf("start the server %q: %w", name, err)
		}
		s.name = name
		servers = append(servers, s)
		return len(servers) - 1, nil
	}
	for i := range rows {
		r := &rows[i]
		if r.referenceAt, err = find(cmp.Or(r.referenceName, "reference"), r.reference); err != nil {
			return servers, err
		}
		if r.subjectAt, err = find(cmp.Or(r.subjectName, "subject"), r.subject); err != nil {
			return servers, err
		}
	}
	return servers, nil
}

// startFor starts a server in a new directory, and gives it the credentials that the row's load needs.
func (p *plan) startFor(ctx context.Context, r *row, start starter, dir string) (*server, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("make a directory: %w", err)
	}
	s, err := start(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	if len(s.keys) > 0 && r.scenario == "verify-jwt" {
		s.token = strings.Repeat("e30", 140) // as long as a real one
	}
	if s.load == nil && len(s.keys) == 0 && r.scenario != "verify-jwt" && r.addresses == 0 {
		if s.keys, err = makeKeys(ctx, cmp.Or(s.behind, s).cluster, p); err != nil {
			s.stopAll()
			return nil, fmt.Errorf("make keys: %w", err)
		}
	}
	return s, nil
}

// makeKeys makes API keys of a new account. They end with the cluster.
func makeKeys(ctx context.Context, c *local.Cluster, p *plan) (secrets []string, err error) {
	f := fixture.New(apiclient.New(c.URLs[0], apiclient.Trust{}, option.DefaultTimeout, func(string) {}), []apiclient.Operator{c.Operator()})
	if err := f.Open(ctx, "", ""); err != nil {
		return nil, err
	}
	spec := fixture.KeySpec{Name: "peers", Scopes: []string{"events:read"}, Limit: fixture.Limit{Limit: p.limit, Window: p.window}}
	if p.scenario == "limits-check" {
		spec.Limit = fixture.Highest // the checks' own limit is asked about
	}
	keys, err := f.NewKeys(ctx, spec, p.keys)
	for _, key := range keys {
		secrets = append(secrets, key.Secret)
	}
	return secrets, err
}

// addressesSeen estimates how many different addresses the subject saw. They are drawn evenly, and each round has its own.
func addressesSeen(r *row) (seen float64) {
	all := float64(r.addresses)
	for _, round := range r.Subject.Rounds {
		seen += all * (1 - math.Exp(-float64(round.Admitted+round.Refused)/all))
	}
	return seen
}
