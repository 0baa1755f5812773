package probecli

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"sluice/authapi/traffic/requestlog"
	"sluice/cmd/sluice/internal/adminclient"
	"sluice/node/adminapi"
)

const (
	parallel = 4
	// After the first round, a trial has up to six marked requests, and then its other hosts. A node has room for two records of each.
	trialsPerRound = requestlog.MaxProbeRecords / (max(6, maxOtherHosts+1) * 2)
)

// prober sends requests in rounds, because the records of the first round decide which extra requests follow.
type prober struct {
	admin *adminclient.Client
	site  *sender
	gaps  []adminapi.ProbeGaps // of all rounds
	id    string               // of the current round

	mu     sync.Mutex
	marked []*request // of the current round, by the number in their marker
}

// probe runs one probe from its announcement to its judgement.
func probe(ctx context.Context, admin *adminclient.Client, site *sender, urls []*url.URL) (*report, error) {
	// A site that hangs must leave time to collect the records, before the command's timeout and before the nodes forget them.
	allowed := min(adminclient.TimeoutOf(ctx), requestlog.ProbeLifetime) * 3 / 4
	sending, cancel := context.WithDeadlineCause(ctx, time.Now().Add(allowed), fmt.Errorf("the probe's %v for requests have passed", allowed))
	defer cancel()

	p := &prober{admin: admin, site: site}
	begun, err := p.begin(ctx)
	if err != nil {
		return nil, err
	}
	trials, planErr := plan(urls, begun.Routes, site.key != "")
	each(trials, func(t *trial) { p.send(sending, t.keyless, t.keyed) })
	err = p.end(ctx) // also without a plan, so that the nodes stop looking
	if planErr != nil {
		return nil, planErr
	}
	if err != nil {
		return nil, err
	}
	if err := p.rounds(ctx, trials, func(some []*trial) { p.sendRest(sending, some) }); err != nil {
		return nil, err
	}
	// Other hosts come last, because they can be many, and would use up the limit of the probe's address.
	sendHosts := func(t *trial) {
		t.planOtherHosts()
		p.send(sending, t.otherHosts...)
		p.send(sending, t.planForgedHost()...)
	}
	if err := p.rounds(ctx, trials, func(some []*trial) { each(some, sendHosts) }); err != nil {
		return nil, err
	}
	return newReport(trials, begun.TrustedProxies, p.gaps), nil
}

// rounds calls send in as many rounds as the nodes need to keep the records of all trials.
func (p *prober) rounds(ctx context.Context, trials []*trial, send func(some []*trial)) error {
	for some := range slices.Chunk(trials, trialsPerRound) {
		if _, err := p.begin(ctx); err != nil {
			return err
		}
		send(some)
		if err := p.end(ctx); err != nil {
			return err
		}
	}
	return nil
}

// sendRest sends the requests that follow the first round. All spend the small limit of the probe's address. Those below /index.php
// come first, because only they need a public route to admit them.
func (p *prober) sendRest(ctx context.Context, trials []*trial) {
	each(trials, func(t *trial) {
		t.planExtras()
		t.belowIndex.send(func(r *request) { p.send(ctx, r) })
	})
	each(trials, func(t *trial) { p.send(ctx, t.wrong) })
	each(trials, func(t *trial) {
		t.unmarked.send(func(r *request) { p.site.send(ctx, r, "") })
		p.send(ctx, t.preflight)
	})
	each(trials, func(t *trial) { p.send(ctx, t.invented) }) // its record names the client even after a 429
}

// begin announces a round to the nodes.
func (p *prober) begin(ctx context.Context) (adminapi.ProbeBegun, error) {
	p.id, p.marked = rand.Text(), nil
	begun, err := adminclient.Call(ctx, p.admin, adminapi.BeginProbe, adminapi.Probe{ID: p.id})
	// A node that has missed the announcement may have received it late, and would then take its records for complete.
	p.gaps = append(p.gaps, begun.ProbeGaps)
	return begun, err
}

// send sends requests with the round's marker, and skips those that are nil. Safe for concurrent use.
func (p *prober) send(ctx context.Context, requests ...*request) {
	for _, r := range present(requests...) {
		p.mu.Lock()
		marker := requestlog.ProbeQuery(p.id, len(p.marked))
		p.marked = append(p.marked, r)
		p.mu.Unlock()
		p.site.send(ctx, r, marker)
	}
}

// end ends a round, and gives each of its requests the nodes' records.
func (p *prober) end(ctx context.Context) error {
	ended, err := adminclient.Call(ctx, p.admin, adminapi.EndProbe, adminapi.Probe{ID: p.id})
	if err != nil {
		return fmt.Errorf("collect the nodes' records: %w", err)
	}
	p.gaps = append(p.gaps, ended.ProbeGaps)
	assign(ended.Records, p.marked)
	return nil
}

// assign gives each request its records. marked has the requests by the number in their marker.
func assign(records []requestlog.ProbeRecord, marked []*request) {
	for _, record := range records {
		if record.Request == requestlog.UnmarkedRequest {
			record.Request = slices.IndexFunc(marked, func(r *request) bool { return r.id == record.RequestID })
			if record.Request >= 0 {
				marked[record.Request].pathLost = true
			}
		}
		if record.Request >= 0 && record.Request < len(marked) {
			marked[record.Request].Records = append(marked[record.Request].Records, record)
		}
	}
}

// each calls do for some trials at a time, and waits for all.
func each(trials []*trial, do func(*trial)) {
	var group sync.WaitGroup
	running := make(chan struct{}, parallel)
	for _, t := range trials {
		running <- struct{}{}
		group.Go(func() {
			defer func() { <-running }()
			do(t)
		})
	}
	group.Wait()
}
