package membership

import (
	"context"
	"sync"
	"time"

	"sluice/raftfsm/state"
)

// spreadPatience bounds the wait in Spread. A member that takes longer is cut off or stalled, and auth.max_staleness limits how
// long it acts on its old state.
const spreadPatience = 150 * time.Millisecond

// Narrows reports whether a command with this result may end or restrict a credential, resets a limit, or changes the settings.
// The answer to such a command should wait for [Membership.Spread].
func Narrows(cmd state.Command, result state.Result) bool {
	if result.Refused != "" || result.Replay != nil {
		return false
	}
	switch c := cmd.(type) {
	case state.EndSession, state.EndSessions, state.SetPassword, state.UpdateKey, state.RotateKey, state.RevokeKey, state.ResetBucket, state.PutSettings,
		state.DeleteOrg, state.UpdateMember, state.RemoveMember, state.TransferOrg, state.SetPlan, state.DeleteUser, state.SetUserDisabled,
		state.RevokeKeyBySecret, state.DenyToken, state.SetKeyLimit, state.RevokeKeyAlone, state.SecureAccount, state.UnlinkIdentity:
		return true
	case state.EndExchanged:
		return result.Count > 0
	case state.RegisterIdentity:
		return c.TakeEmailFrom != "" // the other user's tokens lose the address
	case state.RefreshSession:
		return result.Outcome == state.OutcomeReused
	case state.CreateSession, state.SignInByIdentity, state.StartSession:
		return result.Count > 0 // the oldest ended
	}
	return false
}

// Spread waits until every other member has applied the entry at index, for 150 ms at most. It costs one call to each member.
// Followers learn of a commit only with the leader's next message. Without this wait, a credential would still work on them
// after its revocation was acknowledged.
func (ms *Membership) Spread(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, spreadPatience)
	defer cancel()
	var wg sync.WaitGroup
	for _, m := range ms.Members() {
		if m.ID == ms.self {
			continue
		}
		wg.Go(func() {
			if err := ms.network.Client().Applied(ctx, m.ID, index); err != nil {
				// Nothing can be done about it here: the member refuses by itself once its state is too old.
				ms.log.Debug("change not confirmed by a member", "peer", m.ID, "error", err)
			}
		})
	}
	wg.Wait()
}
