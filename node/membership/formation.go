package membership

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

// A cluster forms in two steps, so that the initial members never form different clusters:
//
//  1. A node that has heard the ids of all initial members stores the resulting configuration permanently. Its hello reports
//     that it has agreed.
//  2. The node bootstraps Raft once all others have agreed to the same configuration, or one of them has already formed that
//     cluster. All write the same bytes at the same index, so their order does not matter.
//
// One step is not enough: a member may lose its disk and return under a new id, and a third node would hear only the new id. If
// that happens between the steps, the others cannot know whether a node has bootstrapped. They stop with ErrFormationChanged.
//
// If one name stands for several nodes, lookups differ between nodes and over time. A node then continues only when it hears
// exactly initial_count different ids. Two clusters would need two disjoint sets of that size under one name.
const (
	formationPoll    = 200 * time.Millisecond
	formationTimeout = 2 * time.Second
)

// former finds or forms the cluster of the initial members.
type former struct {
	self    string // node id
	address string // own advertised peer address
	cluster string // configured name
	initial []string
	// count is the number of nodes behind initial. 0 means one node for each entry.
	count  int
	others []string // entries of join: if they know a cluster, this node joins it
	expand func(ctx context.Context, entry string) ([]peer.Endpoint, error)
	data   *datadir.Dir
	hello  func(ctx context.Context, address string) (peer.Hello, error)
	learn  func(peer.Hello) // called with every answer
	log    *slog.Logger

	agreed atomic.Pointer[datadir.Formation]
	status atomic.Pointer[string] // why it is not done, for people
}

// errExists: a cluster was formed without this node, which may join it.
var errExists = errors.New("the cluster exists already")

// MembersHash returns a fingerprint of initial_members and initial_count. The order of the addresses does not matter.
func MembersHash(addresses []string, count int) []byte {
	sorted := slices.Clone(addresses)
	slices.Sort(sorted)
	text := strings.Join(sorted, "\n")
	if count > 0 {
		text += fmt.Sprintf("\n= %d", count)
	}
	sum := sha256.Sum256([]byte(text))
	return sum[:16]
}

// newFormation is the configuration that follows from the members' ids: the same on every node.
func newFormation(cluster string, members []datadir.Member) *datadir.Formation {
	members = slices.Clone(members)
	slices.SortFunc(members, func(a, b datadir.Member) int { return strings.Compare(a.ID, b.ID) })
	h := sha256.New()
	fmt.Fprintf(h, "sluice cluster 1\n%q\n", cluster)
	for _, m := range members {
		fmt.Fprintf(h, "%q %q %t\n", m.ID, m.Address, m.Voter)
	}
	return &datadir.Formation{Version: 1, ClusterID: "clu_" + hex.EncodeToString(h.Sum(nil)[:16]), Members: members}
}

// agreedID is the id of the cluster that this node has agreed to form, "" if none yet.
func (f *former) agreedID() string {
	if a := f.agreed.Load(); a != nil {
		return a.ClusterID
	}
	return ""
}

// waiting says what formation waits for, "" before it began.
func (f *former) waiting() string {
	if s := f.status.Load(); s != nil {
		return *s
	}
	return ""
}

func (f *former) setStatus(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if old := f.status.Swap(&text); old == nil || *old != text {
		f.log.Info("forming the cluster", "waiting_for", text)
	}
}

// form returns the configuration to bootstrap with. It waits without a time limit. If the cluster exists without this node, it
// returns errExists, or ErrNotMember if the node has already agreed to form another. Other errors: ErrFormationChanged, the data
// directory's and the context's.
func (f *former) form(ctx context.Context) (*datadir.Formation, error) {
	if f.count == 0 && !slices.Contains(f.initial, f.address) {
		f.log.Warn("own advertised peer address is not among initial_members as written there", "address", f.address)
	}
	for {
		done, err := f.round(ctx)
		if err != nil {
			return nil, err
		}
		if done {
			return f.agreed.Load(), nil
		}
		if !tick.Pause(ctx, formationPoll) {
			return nil, context.Cause(ctx)
		}
	}
}

type formationAnswer struct {
	peer.Endpoint
	reply peer.Hello
	err   error
	other bool // not of initial_members
}

// round asks all members once and acts on what they say.
func (f *former) round(ctx context.Context) (done bool, err error) {
	answers := f.ask(ctx)
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	agreed := f.agreed.Load()
	there := make(map[string]bool, len(answers))
	for _, a := range answers {
		there[a.Entry] = there[a.Entry] || a.err == nil
	}
	var missing []string
	for _, a := range answers {
		if a.err != nil {
			// A node may have several addresses, and not all of them have to be reachable.
			if !a.other && (f.count > 0 || !there[a.Entry]) {
				missing = append(missing, fmt.Sprintf("%s (%v)", a.Endpoint, peer.RootCause(a.err)))
			}
			continue
		}
		if a.reply.Formed == "" || a.reply.NodeID == f.self {
			continue
		}
		if agreed != nil && a.reply.Formed == agreed.ClusterID {
			return true, nil
		}
		if agreed == nil {
			return false, errExists
		}
		return false, fmt.Errorf("%w: %s (%s) belongs to %s, and this node has agreed to form %s; to join, start it with a new data directory",
			ErrNotMember, a.Endpoint, a.reply.NodeID, a.reply.Formed, agreed.ClusterID)
	}
	answers = slices.DeleteFunc(answers, func(a formationAnswer) bool { return a.other })
	members := f.membersOf(answers, missing)
	if members == nil {
		return false, nil
	}
	next := newFormation(f.cluster, members)
	if agreed == nil {
		if err := f.data.SetFormation(next); err != nil {
			return false, err
		}
		f.agreed.Store(next)
		agreed = next
		f.log.Info("all initial members are known", "cluster_id", next.ClusterID, "members", len(members))
	} else if next.ClusterID != agreed.ClusterID {
		return false, fmt.Errorf("%w: agreed on %s, the members now make %s; move the data directories of all initial members aside, and start again", ErrFormationChanged, agreed.ClusterID, next.ClusterID)
	}
	var undecided []string
	for _, a := range answers {
		if a.err == nil && a.reply.NodeID != f.self && a.reply.Agreed != agreed.ClusterID {
			undecided = append(undecided, a.String())
		}
	}
	if len(undecided) > 0 {
		f.setStatus("%s to agree", strings.Join(undecided, ", "))
		return false, nil
	}
	return true, nil
}

// membersOf returns the initial members. If some are unknown or the list is misconfigured, it sets the status and returns nil.
func (f *former) membersOf(answers []formationAnswer, missing []string) []datadir.Member {
	if f.count == 0 && len(missing) > 0 {
		f.setStatus("replies from %s", strings.Join(missing, ", "))
		return nil
	}
	byID := make(map[string]peer.Endpoint, len(answers))
	byEntry := make(map[string]string, len(answers))
	var members []datadir.Member
	ours := MembersHash(f.initial, f.count)
	for _, a := range answers {
		if a.err != nil {
			continue // there may be more addresses than nodes
		}
		if other, twice := byID[a.reply.NodeID]; twice {
			if f.count > 0 || other.Entry == a.Entry {
				continue // a node may have several addresses
			}
			f.setStatus("initial_members to be corrected: %s and %s are the same node", other, a.Endpoint)
			return nil
		}
		byID[a.reply.NodeID] = a.Endpoint
		if other, twice := byEntry[a.Entry]; twice && f.count == 0 {
			f.setStatus("initial_count to be set: %s leads to several nodes, %s and %s", a.Entry, other, a.reply.NodeID)
			return nil
		}
		byEntry[a.Entry] = a.reply.NodeID
		if !slices.Equal(a.reply.Members, ours) {
			f.setStatus("%s to be started with the same initial_members and initial_count as this node", a.Endpoint)
			return nil
		}
		m := datadir.Member{ID: a.reply.NodeID, Address: a.Entry, Voter: true}
		if f.count > 0 {
			// Lookups differ between nodes. The advertised address is the same for all.
			m.Address = a.reply.Peer
		}
		members = append(members, m)
	}
	own, listed := byID[f.self]
	switch {
	case f.count > 0 && len(members) > f.count:
		f.setStatus("initial_members to be corrected: they lead to %d nodes, and initial_count is %d", len(members), f.count)
	case f.count > 0 && len(members) < f.count:
		more := ""
		if len(missing) > 0 {
			more = ": no reply from " + strings.Join(missing, ", ")
		}
		f.setStatus("%d of %d initial members%s", f.count-len(members), f.count, more)
	case !listed:
		f.setStatus("initial_members to be corrected: none of them is this node")
	case f.count == 0 && len(f.initial) == 1 && own.Entry != f.address && own.Entry != own.Address && !loopbackAddress(own.Address):
		// A name shared by all members, looked up before the others exist, would make each member a separate cluster.
		f.setStatus("initial_count to be set, or peer.advertise to %s, if that is the name of this node alone", own.Entry)
	default:
		return members
	}
	return nil
}

// loopbackAddress reports whether a host:port is a loopback address.
func loopbackAddress(address string) bool {
	ap, err := netip.ParseAddrPort(address)
	return err == nil && ap.Addr().IsLoopback()
}

// ask calls all initial members and all entries of join concurrently.
func (f *former) ask(ctx context.Context) []formationAnswer {
	entries := slices.Concat(f.initial, f.others)
	looked := make([][]formationAnswer, len(entries))
	var wg sync.WaitGroup
	for i, entry := range entries {
		other := i >= len(f.initial)
		if entry == f.address {
			looked[i] = []formationAnswer{{Endpoint: peer.Endpoint{Entry: entry, Address: entry}, other: other}}
			continue
		}
		wg.Go(func() {
			list, err := f.expand(ctx, entry)
			if err != nil || len(list) == 0 {
				looked[i] = []formationAnswer{{Endpoint: peer.Endpoint{Entry: entry, Address: entry}, err: cmp.Or(err, peer.ErrNoAddress), other: other}}
			}
			for _, l := range list {
				looked[i] = append(looked[i], formationAnswer{Endpoint: l, other: other})
			}
		})
	}
	wg.Wait()
	answers := slices.Concat(looked...)
	ctx, cancel := context.WithTimeout(ctx, formationTimeout)
	defer cancel()
	for i := range answers {
		address := answers[i].Address
		if answers[i].err != nil {
			continue
		}
		if address == f.address {
			answers[i].reply = peer.Hello{NodeID: f.self, Peer: f.address, Members: MembersHash(f.initial, f.count)}
			continue
		}
		wg.Go(func() {
			answers[i].reply, answers[i].err = f.hello(ctx, address)
			if answers[i].err == nil {
				f.learn(answers[i].reply)
			}
		})
	}
	wg.Wait()
	return answers
}

// joiner takes a new node into a running cluster.
type joiner struct {
	self    string   // own advertised peer address, which a name of all nodes leads to as well
	targets []string // entries of join and initial_members
	expand  func(ctx context.Context, entry string) ([]peer.Endpoint, error)
	join    func(ctx context.Context, target string, req joinRequest) (joinReply, error)
	learn   func(joinReply)
	leader  func() string   // the leader's id, or "" before Raft runs
	heard   func() []string // the ids of the nodes that have told their addresses
	// rivals describes two clusters of one origin that answer at the targets, or returns "".
	rivals func(ctx context.Context) string
	log    *slog.Logger
	status atomic.Pointer[string]
}

func (j *joiner) waiting() string {
	if s := j.status.Load(); s != nil {
		return *s
	}
	return ""
}

func (j *joiner) setStatus(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if old := j.status.Swap(&text); old == nil || *old != text {
		j.log.Info("joining the cluster", "waiting_for", text)
	}
}

// ask retries until the leader has answered. It tries each target, then the leader that the target names. req is called for
// each attempt. The error is a permanent refusal or the context's.
func (j *joiner) ask(ctx context.Context, req func() joinRequest) (joinReply, error) {
	for {
		// One text for each round, because every change of the status is logged.
		waiting := j.rivals(ctx)
		var targets []peer.Endpoint
		if waiting == "" {
			targets = j.look(ctx)
		}
		for _, target := range targets {
			reply, err := j.askOne(ctx, target.Address, req())
			if err == nil {
				j.learn(reply)
				return reply, nil
			}
			if _, ok := errors.AsType[*peer.RefusedError](err); ok {
				return joinReply{}, fmt.Errorf("join: %w", err)
			}
			if ctx.Err() != nil {
				return joinReply{}, context.Cause(ctx)
			}
			if early, ok := errors.AsType[*peer.NotYetError](err); ok {
				// The leader itself has answered, so other targets would add nothing.
				waiting = "the leader to agree: " + early.Reason
				break
			}
			waiting = fmt.Sprintf("the leader, by way of %s (%v)", target, peer.RootCause(err))
		}
		if waiting != "" {
			j.setStatus("%s", waiting)
		}
		if !tick.Pause(ctx, formationPoll) {
			return joinReply{}, context.Cause(ctx)
		}
	}
}

// look resolves the targets and leaves out this node.
func (j *joiner) look(ctx context.Context) []peer.Endpoint {
	var out []peer.Endpoint
	if id := j.leader(); id != "" { // the node that has taken this one in may be gone by now
		out = append(out, peer.Endpoint{Entry: id, Address: id})
	}
	for i, entry := range j.targets {
		if slices.Contains(j.targets[:i], entry) {
			continue
		}
		list, err := j.expand(ctx, entry)
		if err != nil && ctx.Err() == nil {
			j.setStatus("%s to be looked up (%v)", entry, peer.RootCause(err))
		}
		for _, e := range list {
			if e.Address != j.self && e.Entry != j.self {
				out = append(out, e)
			}
		}
	}
	// All targets may have been replaced. If this node has a lost member's address, the cluster greets it.
	for _, id := range j.heard() {
		out = append(out, peer.Endpoint{Entry: id, Address: id})
	}
	return out
}

func (j *joiner) askOne(ctx context.Context, target string, req joinRequest) (joinReply, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	reply, err := j.join(ctx, target, req)
	if hint, ok := errors.AsType[*peer.LeaderHint](err); ok && hint.LeaderID != "" && hint.LeaderID != target {
		return j.join(ctx, hint.LeaderID, req)
	}
	return reply, err
}
