package consolesession

import (
	"maps"
	"slices"

	"sluice/node/datadir"
)

// signOuts holds the ended sessions by their token. A value is never changed, so it can be read while it is being saved.
type signOuts map[string]datadir.SignOuts

func (all signOuts) has(s Session) bool {
	own := all[s.Token]
	return s.Expires <= own.Through || own.Sessions[s.ID] != 0
}

// with returns a copy that has s, and nothing that has expired. If a token has too many sign-outs, its oldest sessions all end.
// So a sign-out never fails, and the holder of one token cannot affect the sessions of another.
func (all signOuts) with(s Session, now int64) signOuts {
	next := signOuts{s.Token: {}}
	maps.Copy(next, all)
	for token, own := range next {
		sessions := map[string]int64{}
		maps.Copy(sessions, own.Sessions)
		if token == s.Token {
			sessions[s.ID] = s.Expires
		}
		if len(sessions) > maxPerToken {
			own.Through = max(own.Through, slices.Min(slices.Collect(maps.Values(sessions))))
		}
		maps.DeleteFunc(sessions, func(_ string, expires int64) bool { return expires <= max(now, own.Through) })
		next[token] = datadir.SignOuts{Sessions: sessions, Through: own.Through}
		if len(sessions) == 0 && own.Through <= now {
			delete(next, token)
		}
	}
	return next
}

// load reads the sign-outs. If that fails, any earlier session may have ended, so this node accepts none of them.
func (st *Store) load() {
	all, err := st.data.SignOuts()
	if err != nil {
		st.log.Warn("sign-outs of the console cannot be read; operators must sign in again", "error", err)
		st.doubted = st.clock().Add(SessionLife).Unix()
	}
	st.ended = all
}

// end signs a session out on this node. That holds at once, even if the disk hangs or fails.
func (st *Store) end(s Session) {
	st.mu.Lock()
	st.ended = st.ended.with(s, st.clock().Unix())
	st.mu.Unlock()

	st.saving.Lock()
	defer st.saving.Unlock()
	if err := st.data.SetSignOuts(st.signOuts()); err != nil {
		st.log.Warn("a sign-out of the console is not saved", "error", err)
	}
}

func (st *Store) signOuts() signOuts {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.ended
}
