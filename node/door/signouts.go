package door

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
func (d *Door) load() {
	all, err := d.data.SignOuts()
	if err != nil {
		d.log.Warn("sign-outs of the console cannot be read; operators must sign in again", "error", err)
		d.doubted = d.clock().Add(SessionLife).Unix()
	}
	d.ended = all
}

// end signs a session out on this node. That holds at once, even if the disk hangs or fails.
func (d *Door) end(s Session) {
	d.mu.Lock()
	d.ended = d.ended.with(s, d.clock().Unix())
	d.mu.Unlock()

	d.saving.Lock()
	defer d.saving.Unlock()
	if err := d.data.SetSignOuts(d.signOuts()); err != nil {
		d.log.Warn("a sign-out of the console is not saved", "error", err)
	}
}

func (d *Door) signOuts() signOuts {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ended
}
