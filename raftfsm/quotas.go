package raftfsm

import (
	"sluice/limiter/quota"
	"sluice/raftfsm/record"
)

// FollowQuotas registers fn, and calls it with nil. From then on, fn gets the changes of quotas after each commit, before the
// proposer gets its answer. It gets nil after a restore. fn runs in Raft's goroutine and must not wait for the log. If it returns
// an error, the FSM fails. There can be only one such function.
func (f *FSM) FollowQuotas(fn func([]quota.Change) error) error {
	f.quotaFollower.Store(&fn)
	return fn(nil)
}

// tellQuotas passes the changes of quotas to the function that FollowQuotas has registered. changes is nil after a restore.
func (f *FSM) tellQuotas(changes map[string][]byte) error {
	fn := f.quotaFollower.Load()
	if fn == nil {
		return nil
	}
	var list []quota.Change
	for key, value := range changes {
		if record.KindOf(key) == record.Quota {
			if list == nil {
				list = make([]quota.Change, 0, len(changes))
			}
			list = append(list, quota.Change{Key: []byte(key[1:]), Value: value})
		}
	}
	if changes != nil && list == nil {
		return nil
	}
	return (*fn)(list)
}
