package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/web"
	"sluice/node/admin/adminhttp"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

const (
	eventKeyInstalled = "gossip_key.installed"
	eventKeyUsed      = "gossip_key.used"
	eventKeyRemoved   = "gossip_key.removed"
)

// keyringRoutes returns the calls about gossip keys.
func (a *Server) keyringRoutes() []adminhttp.Endpoint {
	return []adminhttp.Endpoint{
		adminhttp.Get(adminapi.GetKeyring, func(r *http.Request) (adminapi.KeyringStatus, error) {
			a.catchUpToKeyring(r.Context())
			return a.keyringStatus(a.askKeyrings(r.Context())), nil
		}),
		adminhttp.JSON(adminapi.InstallGossipKey, func(r *http.Request, in adminapi.KeyringInstall) (adminapi.KeyringChanged, error) {
			key, err := gossip.NewKey(in.Key)
			if err != nil {
				return adminapi.KeyringChanged{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", err.Error())
			}
			return a.changeKeyring(r.Context(), a.keyringEvent(r, eventKeyInstalled), key.ID(), func(ring *state.GossipKeyring, nodes []memberKeyring) (bool, error) {
				return a.installGossipKey(ring, key)
			})
		}),
		adminhttp.JSON(adminapi.UseGossipKey, func(r *http.Request, in adminapi.KeyringChange) (adminapi.KeyringChanged, error) {
			return a.changeKeyring(r.Context(), a.keyringEvent(r, eventKeyUsed), in.Key, func(ring *state.GossipKeyring, nodes []memberKeyring) (bool, error) {
				return useGossipKey(ring, nodes, in.Key)
			})
		}),
		adminhttp.JSON(adminapi.RemoveGossipKey, func(r *http.Request, in adminapi.KeyringChange) (adminapi.KeyringChanged, error) {
			return a.changeKeyring(r.Context(), a.keyringEvent(r, eventKeyRemoved), in.Key, func(ring *state.GossipKeyring, nodes []memberKeyring) (bool, error) {
				return removeGossipKey(ring, nodes, in.Key)
			})
		}),
	}
}

// keyringEvent returns the audit event of an operator's change.
func (a *Server) keyringEvent(r *http.Request, name string) state.AuditEvent {
	event, by := membership.OperatorEvent(name, a.cfg.Self, a.cfg.Clock()), adminhttp.Operator(r)
	event.ActorID, event.IP, event.UserAgent = by.Name, by.Address, logging.Clip(strings.ToValidUTF8(by.UserAgent, "?"), 200)
	return event
}

// catchUpToKeyring makes earlier changes through any node visible on this one, if there is a leader.
func (a *Server) catchUpToKeyring(ctx context.Context) {
	a.cfg.Editor.CatchUp(ctx)
	a.cfg.Keyring.Adopt()
}

// keyringStatus describes the stored keyring and which nodes use it.
func (a *Server) keyringStatus(nodes []memberKeyring) adminapi.KeyringStatus {
	stored := a.cfg.FSM.GossipKeyring()
	if stored.Version == 0 {
		id := a.cfg.Keyring.DerivedID()
		stored = state.GossipKeyring{Primary: id, Keys: []state.GossipKey{{ID: id}}}
	}
	s := adminapi.KeyringStatus{Version: stored.Version, Primary: stored.Primary, Keys: []adminapi.KeyringKey{}, Nodes: []adminapi.KeyringNode{}, Notes: []string{}}
	for _, k := range stored.Keys {
		key := adminapi.KeyringKey{ID: k.ID, Primary: k.ID == stored.Primary}
		if k.InstalledAt != 0 {
			key.InstalledAt = unixMillis(k.InstalledAt)
		}
		for _, m := range nodes {
			if m.err == nil && slices.Contains(m.reply.Keys, k.ID) {
				key.InstalledOn++
			}
			if m.err == nil && m.reply.Primary == k.ID {
				key.UsedBy++
			}
		}
		s.Keys = append(s.Keys, key)
	}
	for _, m := range nodes {
		node := adminapi.KeyringNode{ID: m.id, Keys: []string{}}
		if m.err != nil {
			node.Problem = "does not answer: " + peer.RootCause(m.err).Error()
		} else {
			version := m.reply.Version
			node.Alive, node.Version, node.Primary, node.Problem = true, &version, m.reply.Primary, m.reply.Problem
			node.Keys = append(node.Keys, m.reply.Keys...)
			if node.Problem == "" && version != stored.Version {
				node.Problem = fmt.Sprintf("uses version %d", version)
			}
		}
		if node.Problem != "" {
			s.Notes = append(s.Notes, m.id+": "+node.Problem)
		}
		s.Nodes = append(s.Nodes, node)
	}
	slices.SortFunc(s.Nodes, func(a, b adminapi.KeyringNode) int { return strings.Compare(a.ID, b.ID) })
	return s
}

// changeKeyring calls decide to edit the stored keyring and proposes the result. It returns once every running node uses the new
// keyring, or after keyringTimeout. decide gets the keyrings that the members really use, which may lag behind the log. It
// returns false if there is nothing to do.
func (a *Server) changeKeyring(ctx context.Context, event state.AuditEvent, id string, decide func(*state.GossipKeyring, []memberKeyring) (changed bool, err error)) (adminapi.KeyringChanged, error) {
	out := adminapi.KeyringChanged{Key: id}
	if id == "" {
		return out, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "key is required: a fingerprint, as listed by GET /v1/cluster/keyring")
	}
	proposing, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	if err := a.cfg.Replica.Freshness().CatchUp(proposing); err != nil {
		return out, err
	}
	ring, err := a.cfg.Keyring.Stored()
	if err != nil {
		return out, err
	}
	nodes := a.askKeyrings(proposing)
	changed, err := decide(&ring, nodes)
	if err != nil {
		return out, err
	}
	if !changed {
		out.KeyringStatus = a.keyringStatus(nodes)
		return out, nil
	}
	ring.Version++
	event.SubjectType, event.SubjectID = "gossip_key", id
	event.Detail = []state.Pair{{Name: "version", Value: strconv.FormatUint(ring.Version, 10)}, {Name: "asked", Value: a.cfg.Self}}
	result, err := a.cfg.Replica.Propose(proposing, consensus.NewRequestID(), state.PutGossipKeyring{Keyring: ring, Audit: []state.AuditEvent{event}})
	switch {
	case err != nil:
		return out, err
	case result.Refused == state.CodeConflict:
		// Another request came first, and may have done the same. The retries share one deadline.
		return a.changeKeyring(proposing, event, id, decide)
	case result.Refused != "":
		return out, &state.Refusal{Code: result.Refused}
	}
	a.cfg.Keyring.Adopt()
	out.Changed = true
	waiting, stop := context.WithTimeout(ctx, keyringTimeout)
	defer stop()
	for {
		nodes = a.askKeyrings(ctx)
		behind := slices.ContainsFunc(nodes, func(m memberKeyring) bool { return !m.down() && (m.err != nil || m.reply.Version < ring.Version) })
		if !behind || !tick.Pause(waiting, 20*time.Millisecond) {
			break
		}
	}
	out.KeyringStatus = a.keyringStatus(nodes)
	return out, nil
}

func keyringConflict(format string, args ...any) *web.AdminProblem {
	return web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf(format, args...))
}

// installGossipKey adds a key that packets are opened with from then on.
func (a *Server) installGossipKey(ring *state.GossipKeyring, key gossip.Key) (bool, error) {
	if slices.ContainsFunc(ring.Keys, func(k state.GossipKey) bool { return k.ID == key.ID() }) {
		return false, nil
	}
	if len(ring.Keys) >= state.MaxGossipKeys {
		return false, keyringConflict("there are %d keys, which is the maximum: remove one that is not in use", len(ring.Keys))
	}
	sealed, err := a.cfg.Keyring.Seal(key)
	if err != nil {
		return false, fmt.Errorf("seal key of gossip: %w", err)
	}
	ring.Keys = append(ring.Keys, state.GossipKey{ID: key.ID(), Sealed: sealed, InstalledAt: a.cfg.Clock().UnixMilli()})
	return true, nil
}

// useGossipKey makes a key the one that seals, once every node that runs opens with it.
func useGossipKey(ring *state.GossipKeyring, nodes []memberKeyring, id string) (bool, error) {
	if !slices.ContainsFunc(ring.Keys, func(k state.GossipKey) bool { return k.ID == id }) {
		return false, noGossipKey(id)
	}
	if ring.Primary == id {
		return false, nil
	}
	for _, m := range nodes {
		switch {
		case m.down():
		case m.err != nil:
			return false, keyringConflict("%s is running, but does not say whether it has the key: %v", m.id, peer.RootCause(m.err))
		case !slices.Contains(m.reply.Keys, id):
			return false, keyringConflict("%s does not have the key yet, and could not read packets encrypted with it%s", m.id, because(m.reply.Problem))
		}
	}
	ring.Primary = id
	return true, nil
}

// removeGossipKey takes a key away that no node seals with.
func removeGossipKey(ring *state.GossipKeyring, nodes []memberKeyring, id string) (bool, error) {
	at := slices.IndexFunc(ring.Keys, func(k state.GossipKey) bool { return k.ID == id })
	if at < 0 {
		return false, noGossipKey(id)
	}
	if ring.Primary == id {
		return false, keyringConflict("the key is in use: use another one first")
	}
	for _, m := range nodes {
		switch {
		case m.down():
		case m.err != nil:
			return false, keyringConflict("%s is running, but does not say which key it encrypts with: %v", m.id, peer.RootCause(m.err))
		case m.reply.Primary != ring.Primary:
			return false, keyringConflict("%s still encrypts with a different key, and the other nodes could not read its packets%s", m.id, because(m.reply.Problem))
		}
	}
	ring.Keys = slices.Delete(ring.Keys, at, at+1)
	return true, nil
}

func because(problem string) string {
	if problem == "" {
		return ""
	}
	return ": " + problem
}

func noGossipKey(id string) *web.AdminProblem {
	return web.NewAdminProblem(http.StatusNotFound, "not_found", fmt.Sprintf("there is no key %q: they are named by their fingerprints, as `sluice cluster keyring list` shows", logging.Clip(id, 40)))
}

// keyringTimeout is how long a change waits until every running node uses it.
const keyringTimeout = 5 * time.Second

// memberKeyring is what a member said of its keyring, or why it did not.
type memberKeyring struct {
	id    string
	reply gossip.KeyringReply
	err   error
	seen  bool // by this node's gossip
}

// down reports whether neither calls nor gossip reach the member. It gets the keyring with the log when it comes back.
func (m *memberKeyring) down() bool {
	return m.err != nil && !m.seen
}

// askKeyrings asks all members at once, in their order; this node speaks for itself.
func (a *Server) askKeyrings(ctx context.Context) []memberKeyring {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	members := a.cfg.Membership.Members()
	out := make([]memberKeyring, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		out[i].id = m.ID
		if m.ID == a.cfg.Self {
			out[i].reply, out[i].seen = a.cfg.Keyring.Report(), true
			continue
		}
		wg.Go(func() {
			out[i].reply, out[i].err = gossip.CallKeyring(ctx, a.cfg.Network.Client(), m.ID)
			out[i].seen = a.cfg.Gossip.IsAlive(m.ID)
		})
	}
	wg.Wait()
	return out
}
