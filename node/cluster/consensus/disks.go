package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/cluster/timeouts"
	"sluice/raftfsm/state"
)

const (
	// spaceLook is the interval of the timer that checks free space.
	spaceLook = time.Second
	// stallLook is the longest interval of the timer that looks for stalled writes.
	stallLook = 250 * time.Millisecond
	// roomLook is the polling interval of a writer that waits for space.
	roomLook = 100 * time.Millisecond
	// transferInterval is the time from one try to find a node with space to the next.
	transferInterval = time.Second
	transferTimeout  = 3 * time.Second
	// collectInterval is how often Badger's value log is garbage-collected.
	collectInterval = time.Hour
	// spaceReturn is the hysteresis: a volume recovers at 1/spaceReturn above its threshold. Otherwise each compaction could
	// change its level.
	spaceReturn = 8
	// fewInodes and noInodes are the low and critical thresholds for free inodes.
	fewInodes, noInodes = 256, 32
	// leastCritical is what Badger may write while nothing new is applied: a memtable and the tables of a compaction. A lower
	// critical threshold causes a warning.
	leastCritical = 64 << 20
)

// DiskSpace is the space of a file system. Inodes is the number of free inodes, or -1 if the file system does not count them.
type DiskSpace struct {
	Free, Size int64 // bytes; Free is what an unprivileged process may use
	Inodes     int64
}

// volume is a directory whose file system is watched. Safe for concurrent use.
type volume struct {
	name, path string
	// told means that a shortage is only reported, because the volume's files are preallocated.
	told bool

	mu    sync.Mutex
	space DiskSpace
	level peer.SpaceLevel
	err   error // of the last look
}

// Disks watches the node's volumes for lack of space, stalls and failures. It is safe for concurrent use.
type Disks struct {
	config  StorageSettings
	look    func(path string) (DiskSpace, error)
	log     *slog.Logger
	volumes []*volume
	raft    *volume
	state   *volume

	appends, applies operations
	speed            atomic.Pointer[speed] // never nil
	// stall says, while not nil, which of the node's disks does not answer.
	stall  atomic.Pointer[string]
	failed atomic.Pointer[error] // the first permanent failure of a store
	alone  atomic.Bool           // this leader is low on space and has no successor
	// opened is the last entry of the most recently opened snapshot. installed is the last entry of a snapshot that has
	// replaced the state since the last append. Both may be nil.
	opened, installed atomic.Pointer[lastEntry]

	stalls, transfers, refusedAppends, refusedWrites, collections, rewritten atomic.Uint64

	stop     chan struct{}
	stopOnce sync.Once
}

// NewDisks returns a watcher for a node's three directories. look reads the space of a path, as [ReadDiskSpace] does.
func NewDisks(config StorageSettings, look func(string) (DiskSpace, error), raftPath, statePath, limiterPath string, log *slog.Logger) *Disks {
	s := &Disks{
		config: config, look: look, log: log, stop: make(chan struct{}),
		raft: &volume{name: "raft", path: raftPath}, state: &volume{name: "state", path: statePath},
	}
	s.volumes = []*volume{s.raft, s.state, {name: "limiter", path: limiterPath, told: true}}
	// An operator who allows longer stalls also allows slower writes.
	s.appends.slowWrite = max(timeouts.SlowWrite, config.AppendTimeout.D()/(timeouts.Write/timeouts.SlowWrite))
	s.speed.Store(new(speed))
	return s
}

// Close ends all waits in [Disks.WaitForSpace].
func (s *Disks) Close() { s.stopOnce.Do(func() { close(s.stop) }) }

// nextLevel returns a volume's level, given its previous level and its space.
func nextLevel(c *StorageSettings, before peer.SpaceLevel, space DiskSpace) peer.SpaceLevel {
	low, critical := c.Thresholds(space.Size)
	few, none := int64(fewInodes), int64(noInodes)
	below := func(level peer.SpaceLevel, threshold, inodes int64) bool {
		if before >= level { // until it is clearly over the threshold again
			threshold += threshold / spaceReturn
			inodes += inodes / spaceReturn
		}
		return space.Free < threshold || space.Inodes >= 0 && space.Inodes < inodes
	}
	switch {
	case critical > 0 && below(peer.SpaceCritical, critical, none):
		return peer.SpaceCritical
	case low > 0 && below(peer.SpaceLow, low, few):
		return peer.SpaceLow
	}
	return peer.SpaceEnough
}

// check measures a volume and logs a change of its level.
func (s *Disks) check(v *volume) peer.SpaceLevel {
	space, err := s.look(v.path)
	v.mu.Lock()
	defer v.mu.Unlock()
	if err != nil {
		if v.err == nil {
			s.log.Error("free space unknown", "volume", v.name, "error", err)
		}
		v.err = err
		return v.level
	}
	before := v.level
	v.space, v.err, v.level = space, nil, nextLevel(&s.config, before, space)
	if v.level == before {
		return v.level
	}
	low, critical := s.config.Thresholds(space.Size)
	args := []any{"volume", v.name, "free_bytes", space.Free, "size_bytes", space.Size, "low_mark_bytes", low, "critical_mark_bytes", critical}
	switch {
	case v.level == peer.SpaceEnough:
		s.log.Info("enough space on the disk again", args...)
	case v.told:
		s.log.Warn("little space on the disk of the limiter's records, which need no more than they have", args...)
	case v.level == peer.SpaceLow:
		s.log.Warn("little space on the disk: this node gives up leading", args...)
	default:
		s.log.Error("no space on the disk: this node takes no entries until there is some", args...)
	}
	return v.level
}

// checkAll looks at all volumes.
func (s *Disks) checkAll() {
	for _, v := range s.volumes {
		s.check(v)
	}
}

// now is the volume's level and space as of the last look.
func (v *volume) now() (peer.SpaceLevel, DiskSpace) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.level, v.space
}

// worst returns the log's or the state's volume, whichever has the higher level.
func (s *Disks) worst() (*volume, peer.SpaceLevel) {
	r, _ := s.raft.now()
	if l, _ := s.state.now(); l > r {
		return s.state, l
	}
	return s.raft, r
}

// appendRoom returns an error if there is no space for a log entry. It measures each time, because a disk can fill up between
// two ticks.
func (s *Disks) appendRoom() error {
	s.check(s.raft)
	v, level := s.worst()
	if level < peer.SpaceCritical {
		return nil
	}
	s.refusedAppends.Add(1)
	_, space := v.now()
	return fmt.Errorf("%s free on the volume of %s", byteText(space.Free), v.name)
}

// WaitForSpace waits until there is space to write the state. It returns false if Close is called first.
func (s *Disks) WaitForSpace() bool {
	for s.check(s.state) == peer.SpaceCritical {
		select {
		case <-time.After(roomLook):
		case <-s.stop:
			return false
		}
	}
	return true
}

// snapshotRoom returns an error if there is no space for size bytes of a snapshot.
func (s *Disks) snapshotRoom(size int64) error {
	s.check(s.raft)
	level, space := s.raft.now()
	_, critical := s.config.Thresholds(space.Size)
	if level == peer.SpaceCritical || critical > 0 && space.Free-size < critical {
		return fmt.Errorf("no room for a snapshot: %s free on the volume of raft, %s to write", byteText(space.Free), byteText(size))
	}
	return nil
}

// LargestSnapshot returns the size in bytes of the largest snapshot that fits on both the log's and the state's volume. It
// returns at least 1, because 0 in a hello means unknown.
func (s *Disks) LargestSnapshot() int64 {
	room := int64(math.MaxInt64)
	for _, v := range []*volume{s.raft, s.state} {
		_, space := v.now()
		_, critical := s.config.Thresholds(space.Size)
		room = min(room, space.Free-critical)
	}
	return max(room, 1)
}

// unwritable returns why this node stores no entries, or "".
func (s *Disks) unwritable() string {
	if err := s.failed.Load(); err != nil {
		return "not ready for writes: " + (*err).Error()
	}
	if v, level := s.worst(); level == peer.SpaceCritical {
		_, space := v.now()
		_, critical := s.config.Thresholds(space.Size)
		return fmt.Sprintf("not ready for writes: %s free on the volume of %s, less than storage.critical_free_bytes and _percent (%s): this node takes no entries", spaceText(space), v.name, byteText(critical))
	}
	return ""
}

// Full reports whether this node stores no entries only because it lacks space.
func (s *Disks) Full() bool {
	_, level := s.worst()
	return level == peer.SpaceCritical && s.failed.Load() == nil
}

// fenceReason returns why this node must be fenced at once, or "".
func (s *Disks) fenceReason() string {
	if reason := s.unwritable(); reason != "" {
		return reason
	}
	if stall := s.stall.Load(); stall != nil && !s.speed.Load().others.shared() {
		return "not ready for writes: " + *stall
	}
	return ""
}

// unreadyReason returns why the disks make this node unready, or "".
func (s *Disks) unreadyReason() string {
	if current := s.speed.Load(); current.ejected() {
		return cmp.Or(s.fenceReason(), current.problem())
	}
	return s.fenceReason()
}

// low returns why this node should transfer leadership, or "".
func (s *Disks) low() string {
	v, level := s.worst()
	if level != peer.SpaceLow {
		return ""
	}
	_, space := v.now()
	low, _ := s.config.Thresholds(space.Size)
	return fmt.Sprintf("not ready for writes: %s free on the volume of %s, less than storage.low_free_bytes and _percent (%s): this node does not lead if another can", spaceText(space), v.name, byteText(low))
}

// told lists the shortages that are only reported.
func (s *Disks) told() string {
	var list []string
	for _, v := range s.volumes {
		if level, space := v.now(); v.told && level != peer.SpaceEnough {
			list = append(list, fmt.Sprintf("%s free on the volume of %s", spaceText(space), v.name))
		}
	}
	return strings.Join(list, ", ")
}

// ReportedLevel returns the level that this node reports to its peers. A disk that makes the node unready counts as critical.
func (s *Disks) ReportedLevel() peer.SpaceLevel {
	if s.unreadyReason() != "" {
		return peer.SpaceCritical
	}
	if s.low() != "" {
		return peer.SpaceLow
	}
	return peer.SpaceEnough
}

// admit returns an error if the leader is low on space and the command is not essential.
func (s *Disks) admit(cmd state.Command) error {
	reason := s.low()
	if reason == "" || state.Essential(cmd) {
		return nil
	}
	s.refusedWrites.Add(1)
	if !s.alone.Load() {
		return fmt.Errorf("%w: leadership is being handed over, for lack of disk space", state.ErrUnavailable)
	}
	return &peer.RefusedError{Reason: "no node that could lead has disk space left"}
}

// WatchSpace measures the volumes periodically until ctx ends.
func (s *Disks) WatchSpace(ctx context.Context) {
	for {
		s.checkAll()
		if !tick.Wait(ctx, spaceLook) {
			return
		}
	}
}

// WatchLeadership transfers leadership or fences this node if its disk is slow, stalls or runs out of space. It runs until ctx ends.
func (rp *Replica) WatchLeadership(ctx context.Context) {
	s := rp.disks
	bound := time.Duration(s.config.AppendTimeout)
	every := min(max(bound/8, 5*time.Millisecond), stallLook)
	var transferring atomic.Bool
	var next time.Time
	rp.cfg.Spawn(func() { rp.watchSpeed(ctx) })
	for tick.Wait(ctx, every) {
		s.noteStalls(time.Now())
		r := rp.Running()
		if r == nil {
			continue
		}
		reason, current := s.unreadyReason(), s.speed.Load()
		if current.ejected() && r.Leads() && time.Since(current.ejectedSince) < transferTimeout {
			reason = s.fenceReason() // a transfer comes first, because it is quicker than an election
		}
		if r.setFenced(reason != "") {
			if reason != "" {
				rp.cfg.Log.Error("this node is fenced: it does not lead, and nothing goes to its followers", "reason", reason)
			} else {
				rp.cfg.Log.Info("this node may lead again")
			}
		}
		if s.low() == "" && !current.ejected() || !r.Leads() {
			s.alone.Store(false)
			continue
		}
		if now := time.Now(); !now.Before(next) && transferring.CompareAndSwap(false, true) {
			next = now.Add(transferInterval)
			rp.cfg.Spawn(func() {
				defer transferring.Store(false)
				rp.transferLeadership(ctx, r)
			})
		}
	}
}

// transferLeadership transfers leadership to a voter that has space and is not behind.
func (rp *Replica) transferLeadership(ctx context.Context, r *Raft) {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := rp.cfg.TransferLeadership(ctx)
	switch {
	case errors.Is(err, ErrNoSuccessor) && rp.disks.low() != "":
		if !rp.disks.alone.Swap(true) || r.once.Allow("nobody to hand over to", time.Minute) {
			rp.cfg.Log.Warn("little space on the disk, and no other node that could lead has more: new accounts, keys and sessions are refused", "reason", err.Error())
		}
	case err != nil:
		rp.disks.alone.Store(false)
		if r.once.Allow("hand over", 10*time.Second) {
			rp.cfg.Log.Warn("leadership not handed over", "error", err)
		}
	default:
		rp.disks.alone.Store(false)
		rp.disks.transfers.Add(1)
		rp.cfg.Log.Warn("leadership handed over, because of the disk", "to", r.Leader(), "reason", cmp.Or(rp.disks.unreadyReason(), rp.disks.low()))
	}
}

// CollectValueLog garbage-collects Badger's value log once an hour, until ctx ends.
func (rp *Replica) CollectValueLog(ctx context.Context) {
	for tick.Pause(ctx, collectInterval) {
		rp.collectOnce()
	}
}

func (rp *Replica) collectOnce() {
	if _, level := rp.disks.worst(); level == peer.SpaceCritical {
		return // it writes before it removes
	}
	rewritten, err := rp.cfg.FSM.CollectValueLog()
	rp.disks.collections.Add(1)
	if rewritten {
		rp.disks.rewritten.Add(1)
	}
	if err != nil {
		rp.cfg.Log.Warn("value log not collected", "error", err)
	}
}

// Enough returns [ErrNoSpace] if there is too little space to open the stores.
func (s *Disks) Enough() error {
	s.checkAll()
	for _, v := range s.volumes {
		level, space := v.now()
		low, critical := s.config.Thresholds(space.Size)
		if level == peer.SpaceCritical && !v.told {
			return fmt.Errorf("%w: %s free in %s, and the mark of storage.critical_free_bytes and _percent is %s", ErrNoSpace, spaceText(space), v.path, byteText(critical))
		}
		if critical > 0 && critical < leastCritical && !v.told {
			s.log.Warn("storage.critical_free_bytes or _percent is less than the database may write at a time: a disk that fills up at once may end the process",
				"volume", v.name, "critical_mark_bytes", critical, "low_mark_bytes", low, "advised_bytes", leastCritical)
		}
	}
	return nil
}

// Health returns the disks' worst problem, or the zero value. fails is true if the problem makes this node unready.
func (s *Disks) Health() (p problem.Problem, fails bool) {
	if text := s.unwritable(); text != "" {
		return problem.Problem{Code: problem.Storage, Text: text}, true
	}
	if text := s.unreadyReason(); text != "" { // only a stall or slow writes remain
		return problem.Problem{Code: problem.SlowDisk, Text: text}, true
	}
	if text := s.low(); text != "" {
		return problem.Problem{Code: problem.Storage, Text: text}, false
	}
	if text := s.speed.Load().problem(); text != "" {
		return problem.Problem{Code: problem.SlowDisk, Text: text}, false
	}
	if text := s.told(); text != "" {
		return problem.Problem{Code: problem.Storage, Text: text}, false
	}
	return p, false
}

// spaceText formats the free space for people.
func spaceText(s DiskSpace) string {
	if s.Inodes >= 0 && s.Inodes < fewInodes+fewInodes/spaceReturn {
		return fmt.Sprintf("%s and %d inodes", byteText(s.Free), s.Inodes)
	}
	return byteText(s.Free)
}

// byteText is a number of bytes in its largest whole unit.
func byteText(n int64) string {
	switch {
	case n >= 10<<30:
		return fmt.Sprintf("%d GiB", n>>30)
	case n >= 10<<20:
		return fmt.Sprintf("%d MiB", n>>20)
	default:
		return fmt.Sprintf("%d KiB", n>>10)
	}
}
