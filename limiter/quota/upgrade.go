package quota

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
)

// Below level 5 of a cluster, the ledger counts the quotas. When the level rises, each member stops using its ledger for quotas,
// and reports what it has counted (report.go). The ledger knows only bucket IDs, so a record adopts these counts when an item first
// names its bucket (adopt.go). This file stores the reports until then.

// Upgrade is the state of the move from the ledger to the log. It exists from the rise of the level until none of the ledger's
// counts matters any more.
type Upgrade struct {
	// Horizon is the horizon at the rise. A node that has missed the rise acts only in parts that begin before it.
	Horizon int64    `cbor:"1,keyasint"`
	Rosters []Roster `cbor:"2,keyasint"`
	Sources []Source `cbor:"3,keyasint"`
	// Reported is the time of the last report. A node pays its debts in the ledger until it reports.
	Reported int64 `cbor:"4,keyasint,omitempty"`
	// CountsUntil is when the last reported count leaves its window. DebtsUntil is when the last reported debt would be paid.
	CountsUntil int64 `cbor:"5,keyasint,omitempty"`
	DebtsUntil  int64 `cbor:"6,keyasint,omitempty"`
}

// Roster lists the nodes that have divided the limits of the windows that began at From or later.
type Roster struct {
	From  int64    `cbor:"1,keyasint"`
	Nodes []string `cbor:"2,keyasint"`
}

// Source is a node that may have spent quotas in its ledger.
type Source struct {
	Node string `cbor:"1,keyasint"`
	// Awaited is true for a member that has not finished its report.
	Awaited bool `cbor:"2,keyasint,omitempty"`
	// Heir is the node that holds the shares of a node that left before the rise. The heir reports for both.
	Heir string `cbor:"3,keyasint,omitempty"`
	// Unknown means that the node's counts are missing in the windows that began by this time.
	Unknown int64 `cbor:"4,keyasint,omitempty"`
	// Pledged is true if the state has all of the node's pledges. A recovery may have lost those of the nodes that it removed.
	Pledged bool `cbor:"5,keyasint,omitempty"`
	// Incarnation and Next name the Report that must come next. Paged is true while pages of the node's report are stored.
	Incarnation uint64 `cbor:"6,keyasint,omitempty"`
	Next        int    `cbor:"7,keyasint,omitempty"`
	Paged       bool   `cbor:"8,keyasint,omitempty"`
	// Done is the Book's counter when the node finished its report, or 0.
	Done uint64 `cbor:"9,keyasint,omitempty"`
}

// longestWindow is an upper bound on the length of any window, in milliseconds.
const longestWindow = calendar.MaxSeconds*1000 + rule.DayMillis

// overButStored is a value of Book.UpgradeUntil that is not a time. It marks an Upgrade that is over whatever the log's time is,
// and that tidyUpgrade has yet to delete. It cannot be 0, because 0 means that no Upgrade is stored.
const overButStored = 1

// ReportWait is how long after the rise, or after a message of a report, requests wait for the missing reports, in milliseconds.
const ReportWait = 60_000

// UpgradeKey returns the key of the Upgrade.
func UpgradeKey() []byte { return []byte{UpgradePrefix} }

// pageKey returns the key of a page of a source's report. source is an index in Upgrade.Sources.
func pageKey(source, page int) []byte {
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32([]byte{PagePrefix}, uint32(source)), uint16(page))
}

// Awaited returns the members that have not finished their reports.
func (u *Upgrade) Awaited() (nodes []string) {
	for _, src := range u.Sources {
		if src.Awaited {
			nodes = append(nodes, src.Node)
		}
	}
	return nodes
}

// Leavers returns the nodes for which heir reports.
func (u *Upgrade) Leavers(heir string) (nodes []string) {
	for _, src := range u.Sources {
		if src.Heir == heir {
			nodes = append(nodes, src.Node)
		}
	}
	return nodes
}

// Unreported reports whether a node may have spent quotas in its ledger, and has not finished a report.
func (u *Upgrade) Unreported(node string) bool {
	i := u.indexOf(node)
	return i >= 0 && u.Sources[i].Done == 0
}

// OtherDebtors returns the nodes whose debts a member reports with its own. All nodes know the debts of a removed node, so only the
// oldest member reports them. The result has only sources that have not reported and never will.
func (u *Upgrade) OtherDebtors(member string) (nodes []string) {
	for _, src := range u.Sources {
		if u.Sources[0].Node == member && !src.Awaited && src.Done == 0 {
			nodes = append(nodes, src.Node)
		}
	}
	return nodes
}

// indexOf returns a node's index in Sources, or -1.
func (u *Upgrade) indexOf(node string) int {
	return slices.IndexFunc(u.Sources, func(src Source) bool { return src.Node == node })
}

// BeginUpgrade applies the rise of the level. members are the nodes that were not removed, the oldest first. heirs maps each node
// that has left to its heir.
func (s *Rules) BeginUpgrade(horizon int64, rosters []Roster, members []string, heirs map[string]string) {
	// A node that has missed the rise can spend its old share until the horizon. If that share were free earlier, it could be
	// spent twice.
	if s.off.Lacks(DoubtToHorizon) {
		horizon = s.book.Time
	}
	u := &Upgrade{Horizon: horizon}
	for _, node := range members {
		if heirs[node] == "" {
			u.Sources = append(u.Sources, Source{Node: node, Awaited: true, Unknown: horizon, Pledged: true})
		}
	}
	// The other nodes of the rosters send no report, but may have spent in windows that are still open.
	for i, r := range rosters {
		end := horizon
		if i+1 < len(rosters) {
			end = min(rosters[i+1].From, horizon)
		}
		if end < horizon-longestWindow {
			continue // all windows of this roster have ended
		}
		u.Rosters = append(u.Rosters, r)
		for _, node := range r.Nodes {
			if k := u.indexOf(node); k >= 0 {
				u.Sources[k].Unknown = max(u.Sources[k].Unknown, end)
				continue
			}
			heir := lastHeir(heirs, node)
			u.Sources = append(u.Sources, Source{Node: node, Heir: heir, Unknown: end, Pledged: heir != ""})
		}
	}
	s.book.next() // a Book is stored only if its counter has begun
	s.book.ReportsDue = s.book.Time + ReportWait
	s.storeUpgrade(u)
}

// lastHeir returns the node that now holds a node's shares, or "" if the node has no heir. An heir may have left too.
func lastHeir(heirs map[string]string, node string) string {
	heir := heirs[node]
	for range len(heirs) { // bounded, so that it ends even if the heirs form a circle
		if heirs[heir] == "" {
			break
		}
		heir = heirs[heir]
	}
	return heir
}

// upgrade returns the Upgrade. It has no sources if there is none.
func (s *Rules) upgrade() *Upgrade {
	if s.upgrading == nil {
		s.upgrading = read[Upgrade](s, UpgradeKey())
	}
	return s.upgrading
}

// storeUpgrade stores u, notes in the Book how long it matters, and runs one step of tidyUpgrade.
func (s *Rules) storeUpgrade(u *Upgrade) {
	until := max(u.CountsUntil, u.DebtsUntil, overButStored)
	for _, src := range u.Sources {
		if src.Unknown > 0 {
			until = max(until, src.Unknown+longestWindow)
		}
	}
	if len(u.Awaited()) == 0 {
		s.book.ReportsDue = 0
	}
	s.upgrading = u
	s.book.UpgradeUntil = until
	s.store.Put(UpgradeKey(), Encode(u))
	s.tidyUpgrade()
}

// Upgrading reports whether counts of the ledger may still matter.
func (b *Book) Upgrading() bool { return b.UpgradeUntil > max(b.Time, overButStored) }

// tidyUpgrade deletes the pages that no longer matter, and finally the Upgrade. Each call deletes the pages of at most one source, to
// keep the change small. Every applied Sync calls it, so later Syncs delete the rest.
//
// Pages can expire before the upgrade is over, because the upgrade also lasts while a source's counts are unknown. If the log's time
// falls afterwards, records skip the deleted report. They then lack its counts, as they would after the end of the upgrade.
func (s *Rules) tidyUpgrade() {
	if s.book.UpgradeUntil == 0 {
		return
	}
	u := s.upgrade()
	upgradeEnded := !s.book.Upgrading()
	finishedReportsExpired := s.book.Time >= max(u.CountsUntil, u.DebtsUntil)
	i := slices.IndexFunc(u.Sources, func(src Source) bool {
		pagesExpired := finishedReportsExpired && !src.Awaited // an unfinished report has not said yet how long it matters
		return src.Paged && (upgradeEnded || pagesExpired)
	})
	if i < 0 {
		if upgradeEnded {
			s.upgrading = new(Upgrade)
			s.book.UpgradeUntil = 0
			s.store.Delete(UpgradeKey())
		}
		return
	}
	for page := range pageCount {
		s.store.Delete(pageKey(i, page))
	}
	u.Sources[i].Paged = false
	if upgradeEnded {
		// Report ignores all further messages. A member that was still awaited would keep sending its report.
		for k := range u.Sources {
			u.Sources[k].Awaited = false
		}
		s.book.UpgradeUntil = overButStored // pages are gone, so the upgrade must stay over even if the log's time falls again
	}
	// storeUpgrade would overwrite UpgradeUntil, and would call tidyUpgrade again for the next source.
	s.store.Put(UpgradeKey(), Encode(u))
}

// Report applies one message of a member's report. It ignores any message except the next one, so the member can safely retry. If
// it returns ErrInvalid, it has changed nothing.
func (s *Rules) Report(node string, c *Report) error {
	invalid := func(p Piece) bool { return p.Page < 0 || p.Page >= pageCount || !walk(p.Data, nil, nil) }
	if slices.ContainsFunc(c.Pieces, invalid) {
		return ErrInvalid
	}
	if !s.book.Upgrading() {
		return nil
	}
	u := s.upgrade()
	i := u.indexOf(node)
	if i < 0 || !u.Sources[i].Awaited {
		return nil
	}
	src := &u.Sources[i]
	if c.Incarnation > src.Incarnation && c.Number == 0 { // the node has restarted, and sends its whole report again
		src.Incarnation = c.Incarnation
		src.Next = 0
	}
	if c.Incarnation != src.Incarnation || c.Number != src.Next {
		return nil // pieces are appended, so a repeated message would be charged twice
	}
	src.Next++
	s.book.ReportsDue = s.book.Time + ReportWait
	for _, p := range c.Pieces {
		header := binary.BigEndian.AppendUint64(nil, src.Incarnation)
		s.store.Put(pageKey(i, p.Page), slices.Concat(header, s.page(i, p.Page), p.Data))
		src.Paged = true
	}
	if c.Last {
		s.finishReport(u, src, c)
	}
	s.storeUpgrade(u)
	return nil
}

// finishReport applies the last message of a source's report. Records adopt the report only from now on.
func (s *Rules) finishReport(u *Upgrade, src *Source, c *Report) {
	src.Awaited = false
	src.Done = s.book.next()
	src.Unknown = min(src.Unknown, c.Unknown)
	for k := range u.Sources {
		leaver := &u.Sources[k]
		if leaver.Heir == src.Node && slices.Contains(c.Leavers, leaver.Node) {
			leaver.Unknown = min(leaver.Unknown, max(c.Unknown, c.LeaversUnknown))
		}
	}
	u.Reported = s.book.Time
	s.book.Reported = src.Done
	latest := s.book.Time + longestWindow // no report can keep the upgrade open for longer
	u.CountsUntil = max(u.CountsUntil, min(c.CountsUntil, latest))
	u.DebtsUntil = max(u.DebtsUntil, min(c.DebtsUntil, latest))
}

// page returns a page of a source's report. A stored page begins with the incarnation that sent it. Pages from earlier
// incarnations are ignored.
func (s *Rules) page(source, page int) []byte {
	value := s.store.Get(pageKey(source, page))
	if len(value) < 8 || binary.BigEndian.Uint64(value) != s.upgrade().Sources[source].Incarnation {
		return nil
	}
	return value[8:]
}

// giveUpReport stops waiting for the report of a node that was removed. Its counts stay unknown.
func (s *Rules) giveUpReport(node string) {
	if !s.book.Upgrading() {
		return
	}
	u := s.upgrade()
	i := u.indexOf(node)
	if i >= 0 && u.Sources[i].Awaited {
		u.Sources[i].Awaited = false
		s.book.Reported = s.book.next()
		s.storeUpgrade(u)
	}
}
