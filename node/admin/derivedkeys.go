package admin

import (
	"context"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/replica"
	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

// retireRetry is the pause after a step of RetireDerivedGossipKeys has failed.
const retireRetry = 500 * time.Millisecond

// RetireDerivedGossipKeys takes an operator's steps until the keyring has no key that is derived from one of this node's cluster
// secrets. Each step follows from the stored keyring, so several nodes can work at once, and one can finish another's work.
func (a *Server) RetireDerivedGossipKeys(ctx context.Context) {
	var warnings logging.Throttle
	for {
		done, err := a.retireDerivedKey(ctx)
		if done || ctx.Err() != nil {
			return
		}
		if err == nil {
			continue
		}
		if warnings.Allow("retire", time.Minute) {
			a.cfg.Log.Warn("gossip may still accept a key from the previous cluster secret; retrying", "component", "gossip", "error", err)
		}
		tick.Pause(ctx, retireRetry)
	}
}

// retireDerivedKey takes the next step: it installs a random key, uses it, or removes a derived one.
func (a *Server) retireDerivedKey(ctx context.Context) (done bool, err error) {
	catchingUp, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	if err := a.cfg.Replica.Freshness().CatchUp(catchingUp); err != nil {
		return false, err
	}
	a.cfg.Rotation.Adopt() // the other nodes may lack this node's first key for secrets at rest
	stored, err := a.cfg.Keyring.Stored()
	if err != nil {
		return false, err
	}
	derived := slices.IndexFunc(stored.Keys, func(k state.GossipKey) bool { return a.cfg.Keyring.IsDerived(k.ID) })
	if derived < 0 {
		return true, nil
	}
	step := func(name, id string, change func(*state.GossipKeyring, []memberKeyring, string) (bool, error)) error {
		event := membership.OperatorEvent(name, a.cfg.Self, a.cfg.Clock())
		event.ActorType = replica.KindSystem
		_, err := a.changeKeyring(ctx, event, id, func(ring *state.GossipKeyring, nodes []memberKeyring) (bool, error) {
			if ring.Version != stored.Version {
				return false, nil // another node was first
			}
			return change(ring, nodes, id)
		})
		return err
	}
	if !a.cfg.Keyring.IsDerived(stored.Primary) {
		return false, step(eventKeyRemoved, stored.Keys[derived].ID, removeGossipKey)
	}
	if newest := stored.Keys[len(stored.Keys)-1].ID; !a.cfg.Keyring.IsDerived(newest) {
		return false, step(eventKeyUsed, newest, useGossipKey)
	}
	key, err := gossip.NewKey("")
	if err != nil {
		return false, err
	}
	return false, step(eventKeyInstalled, key.ID(), func(ring *state.GossipKeyring, nodes []memberKeyring, _ string) (bool, error) {
		return a.installGossipKey(ring, key)
	})
}
