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

	"sluice/authapi"
	"sluice/node/config"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

// A node watches the disks that it writes to. DESIGN.md says what it does when one fills up or does not answer.

const (
	// spaceLook is how often free space is looked at besides at each append and each batch of entries applied.
	spaceLook = 250 * time.Millisecond
	// roomLook is how often one who waits for room looks again.
	roomLook = 100 * time.Millisecond
	// handoverInterval is the time from one try to find a node with space to the next.
	handoverInterval = time.Second
	handoverTimeout  = 3 * time.Second
	// collectInterval is how often Badger's value log is looked through.
	collectInterval = time.Hour
	// spaceReturn is by which part, 1/spaceReturn, there must be more than a mark until it counts as passed again.
	spaceReturn = 8
	// fewInodes and noInodes are marks for what a volume has of these, where it counts them.
	fewInodes, noInodes = 256, 32
	// leastCritical is what Badger may be writing while nothing new is applied: a memtable, and the tables of a compaction. Below it a
	// note says so.
	leastCritical = 64 << 20
)

// DiskSpace is what a file system says of itself. Inodes are of those left; -1 where it does not count them.
type DiskSpace struct {
	Free, Size int64 // bytes; Free is what an unprivileged process may use
	Inodes     int64
}

// volume is a directory whose file system is watched. Safe for concurrent use.
type volume struct {
	name, path string
	// told means that nothing but a message follows from its level: all space in it that is ever used is allocated.
	told bool

	mu    sync.Mutex
	space DiskSpace
	level peer.SpaceLevel
	err   error // of the last look
}

// Disks watches what the node writes to. Safe for concurrent use.
type Disks struct {
	config  config.StorageConfig
	look    func(path string) (DiskSpace, error)
	log     *slog.Logger
	volumes []*volume
	raft    *volume
	state   *volume

	appends, applies operations
	// stall says, while not nil, which of the node's disks does not answer.
	stall  atomic.Pointer[string]
	failed atomic.Pointer[error] // a store has, for good
	alone  atomic.Bool           // as a leader short of space: there is nobody to hand over to
	// opened is the last entry of the snapshot that was opened last, installed that of the one that has replaced the state since the
	// last append to the log; nil for none.
	opened, installed atomic.Pointer[lastEntry]

	stalls, handovers, refusedAppends, refusedWrites, collections, rewritten atomic.Uint64

	stop     chan struct{}
	stopOnce sync.Once
}

// NewDisks returns the watch over a node's three directories. look tells the free space of a path.
func NewDisks(config config.StorageConfig, look func(string) (DiskSpace, error), raftPath, statePath, limiterPath string, log *slog.Logger) *Disks {
	s := &Disks{
		config: config, look: look, log: log, stop: make(chan struct{}),
		raft: &volume{name: "raft", path: raftPath}, state: &volume{name: "state", path: statePath},
	}
	s.volumes = []*volume{s.raft, s.state, {name: "limiter", path: limiterPath, told: true}}
	return s
}

// Close ends the waiting for room.
func (s *Disks) Close() { s.stopOnce.Do(func() { close(s.stop) }) }

// nextLevel is the level of a volume that was at before.
func nextLevel(c *config.StorageConfig, before peer.SpaceLevel, space DiskSpace) peer.SpaceLevel {
	low, critical := c.Marks(space.Size)
	few, none := int64(fewInodes), int64(noInodes)
	below := func(level peer.SpaceLevel, mark, inodes int64) bool {
		if before >= level { // until it is clearly over the mark again
			mark += mark / spaceReturn
			inodes += inodes / spaceReturn
		}
		return space.Free < mark || space.Inodes >= 0 && space.Inodes < inodes
	}
	switch {
	case critical > 0 && below(peer.SpaceCritical, critical, none):
		return peer.SpaceCritical
	case low > 0 && below(peer.SpaceLow, low, few):
		return peer.SpaceLow
	}
	return peer.SpaceEnough
}

// check looks at a volume and tells when its level has changed.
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
	low, critical := s.config.Marks(space.Size)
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

// worst is the volume with the highest level that anything follows from.
func (s *Disks) worst() (*volume, peer.SpaceLevel) {
	r, _ := s.raft.now()
	if l, _ := s.state.now(); l > r {
		return s.state, l
	}
	return s.raft, r
}

// appendRoom says whether the Raft log may take an entry: that is looked at before each, since a disk can fill up between two looks.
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

// ApplyRoom waits until the state may be written; false where the node stops before that.
func (s *Disks) ApplyRoom() bool {
	for s.check(s.state) == peer.SpaceCritical {
		select {
		case <-time.After(roomLook):
		case <-s.stop:
			return false
		}
	}
	return true
}

// snapshotRoom says whether so many bytes of a snapshot can be written.
func (s *Disks) snapshotRoom(size int64) error {
	s.check(s.raft)
	level, space := s.raft.now()
	_, critical := s.config.Marks(space.Size)
	if level == peer.SpaceCritical || critical > 0 && space.Free-size < critical {
		return fmt.Errorf("no room for a snapshot: %s free on the volume of raft, %s to write", byteText(space.Free), byteText(size))
	}
	return nil
}

// LargestSnapshot is how many bytes a leader's snapshot may have, 1 for none: the state that is made of it takes as much again.
func (s *Disks) LargestSnapshot() int64 {
	room := int64(math.MaxInt64)
	for _, v := range []*volume{s.raft, s.state} {
		_, space := v.now()
		_, critical := s.config.Marks(space.Size)
		room = min(room, space.Free-critical)
	}
	return max(room, 1)
}

// retired says why this node may not lead, "" if it may: others are to be elected, whatever Raft takes this node for.
func (s *Disks) retired() string {
	if err := s.failed.Load(); err != nil {
		return "not ready for writes: " + (*err).Error()
	}
	if v, level := s.worst(); level == peer.SpaceCritical {
		_, space := v.now()
		_, critical := s.config.Marks(space.Size)
		return fmt.Sprintf("not ready for writes: %s free on the volume of %s, less than storage.critical_free_bytes and _percent (%s): this node takes no entries", spaceText(space), v.name, byteText(critical))
	}
	if stall := s.stall.Load(); stall != nil {
		return "not ready for writes: " + *stall
	}
	return ""
}

// low says why this node should not lead, "" if it may.
func (s *Disks) low() string {
	v, level := s.worst()
	if level != peer.SpaceLow {
		return ""
	}
	_, space := v.now()
	low, _ := s.config.Marks(space.Size)
	return fmt.Sprintf("not ready for writes: %s free on the volume of %s, less than storage.low_free_bytes and _percent (%s): this node does not lead if another can", spaceText(space), v.name, byteText(low))
}

// told says which volumes are short of space though nothing follows from it.
func (s *Disks) told() string {
	var list []string
	for _, v := range s.volumes {
		if level, space := v.now(); v.told && level != peer.SpaceEnough {
			list = append(list, fmt.Sprintf("%s free on the volume of %s", spaceText(space), v.name))
		}
	}
	return strings.Join(list, ", ")
}

// Fitness is what peers are told of it.
func (s *Disks) Fitness() peer.SpaceLevel {
	if s.retired() != "" {
		return peer.SpaceCritical
	}
	if s.low() != "" {
		return peer.SpaceLow
	}
	return peer.SpaceEnough
}

// admit says whether the leader proposes a client's command: one that is short of space and has nobody to hand over to keeps what is
// left for what must not wait.
func (s *Disks) admit(cmd state.Command) error {
	reason := s.low()
	if reason == "" || essential(cmd) {
		return nil
	}
	s.refusedWrites.Add(1)
	if !s.alone.Load() {
		return fmt.Errorf("%w: leadership is being handed over, for lack of disk space", state.ErrUnavailable)
	}
	return &peer.RefusedError{Reason: "no node that could lead has disk space left"}
}

// essential reports whether a command is taken while the leader's disk is nearly full: what ends or narrows a credential, what the cluster
// itself lives on, and what makes space. Each is small.
func essential(cmd state.Command) bool {
	switch cmd.(type) {
	case state.EndSession, state.EndSessions, state.SetPassword, state.UpdateKey, state.RotateKey, state.RevokeKey, state.RevokeKeyBySecret,
		state.SetUserDisabled, state.DeleteUser, state.DeleteOrg, state.RemoveMember, state.UpdateMember,
		state.InitCluster, state.PutSigningKey, state.Prune, state.Barrier, state.Horizon, state.SetRoster, state.PutNode, state.Leave,
		state.RaiseLevel, state.PutGossipKeyring:
		return true
	}
	return false
}

// WatchSpace looks at the volumes until ctx ends.
func (s *Disks) WatchSpace(ctx context.Context) {
	tick := time.NewTicker(spaceLook)
	defer tick.Stop()
	for {
		s.checkAll()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// WatchOffice keeps a leader whose disk does not answer, or has no room, from staying one, until ctx ends.
func (rp *Replica) WatchOffice(ctx context.Context) {
	s := rp.disks
	bound := time.Duration(s.config.AppendTimeout)
	tick := time.NewTicker(min(max(bound/8, 5*time.Millisecond), spaceLook))
	defer tick.Stop()
	var handing atomic.Bool
	var next time.Time
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s.noteStalls(time.Now())
		k := rp.Running()
		if k == nil {
			continue
		}
		reason := s.retired()
		if k.retire(reason != "") {
			if reason != "" {
				rp.log.Error("this node stands back from leading: nothing goes to its followers", "reason", reason)
			} else {
				rp.log.Info("this node may lead again")
			}
		}
		if s.low() == "" || !k.Leads() {
			s.alone.Store(false)
			continue
		}
		if now := time.Now(); !now.Before(next) && handing.CompareAndSwap(false, true) {
			next = now.Add(handoverInterval)
			rp.spawn(func() {
				defer handing.Store(false)
				rp.handOverForSpace(ctx, k)
			})
		}
	}
}

// handOverForSpace makes a voter leader that has space and is not behind.
func (rp *Replica) handOverForSpace(ctx context.Context, k *Raft) {
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	err := rp.abdicate(ctx)
	switch {
	case errors.Is(err, ErrNoSuccessor):
		if !rp.disks.alone.Swap(true) || k.once.Allow("nobody to hand over to", time.Minute) {
			rp.log.Warn("little space on the disk, and no other node that could lead has more: new accounts, keys and sessions are refused", "reason", err.Error())
		}
	case err != nil:
		rp.disks.alone.Store(false)
		if k.once.Allow("hand over for space", 10*time.Second) {
			rp.log.Warn("leadership not handed over", "error", err)
		}
	default:
		rp.disks.alone.Store(false)
		rp.disks.handovers.Add(1)
		rp.log.Warn("leadership handed over, for lack of disk space", "to", k.Leader())
	}
}

// CollectValueLog has Badger look through its value log once an hour, until ctx ends.
func (rp *Replica) CollectValueLog(ctx context.Context) {
	tick := time.NewTicker(collectInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			rp.collectOnce()
		case <-ctx.Done():
			return
		}
	}
}

func (rp *Replica) collectOnce() {
	if _, level := rp.disks.worst(); level == peer.SpaceCritical {
		return // it writes before it removes
	}
	rewritten, err := rp.fsm.CollectValueLog()
	rp.disks.collections.Add(1)
	if rewritten {
		rp.disks.rewritten.Add(1)
	}
	if err != nil {
		rp.log.Warn("value log not collected", "error", err)
	}
}

// Enough says at the start whether there is room to open anything.
func (s *Disks) Enough() error {
	s.checkAll()
	for _, v := range s.volumes {
		level, space := v.now()
		low, critical := s.config.Marks(space.Size)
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

// Health tells of the disks.
func (s *Disks) Health() authapi.HealthCheck {
	c := authapi.HealthCheck{Name: "storage"}
	if reason := s.retired(); reason != "" {
		c.Err = errors.New(reason)
		return c
	}
	c.Degraded = cmp.Or(s.low(), s.told())
	return c
}

// spaceText is what is free, for people.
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
