package consensus

import (
	"math"
	"strconv"
	"time"

	"sluice/authapi/base/histogram"
	"sluice/authapi/base/queue"
	"sluice/node/cluster/peer"
)

// ProposalStats are the figures of this node's writes.
type ProposalStats struct {
	Done        uint64
	Unavailable uint64
	Unknown     uint64
	Took        histogram.Reading
	Own         queue.Count // writes of this node's clients
	Forwarded   queue.Count // writes that peers have forwarded
	Barriers    queue.Count
}

// Stats returns the current figures.
func (rp *Replica) Stats() ProposalStats {
	p := rp.proposer
	return ProposalStats{
		Done:        p.done.Load(),
		Unavailable: p.unavailable.Load(),
		Unknown:     p.unknown.Load(),
		Took:        p.took.Read(),
		Own:         p.own.Count("proposals"),
		Forwarded:   p.foreign.Count("forwarded"),
		Barriers:    rp.barriers.count(),
	}
}

// RaftDurations say how long Raft's work on this node's disk took.
type RaftDurations struct {
	Appends, Applies, Snapshots, Restores histogram.Reading
}

// Durations returns Raft's durations. They are empty before Raft runs.
func (rp *Replica) Durations() RaftDurations {
	if r := rp.Running(); r != nil {
		return r.times.read()
	}
	return newRaftTimes().read()
}

func (t *raftTimes) read() RaftDurations {
	return RaftDurations{Appends: t.appends.Read(), Applies: t.applies.Read(), Snapshots: t.snapshots.Read(), Restores: t.restores.Read()}
}

// LeaderChanges returns how many changes of the leader this node has seen.
func (r *Raft) LeaderChanges() int64 { return r.leaderMoves.Load() }

// LastContact returns when the leader was last heard, or the zero time.
func (r *Raft) LastContact() time.Time { return r.raft.LastContact() }

// LogSize returns the bytes of the log's file, and how many of them are free.
func (r *Raft) LogSize() (size, free int64) { return r.store.Size() }

// SnapshotIndex returns the index of the last entry in the newest snapshot, or 0.
func (r *Raft) SnapshotIndex() uint64 {
	index, err := strconv.ParseUint(r.raft.Stats()["last_snapshot_index"], 10, 64)
	if err != nil {
		return 0
	}
	return index
}

// VolumeStats describes one watched volume at its last measurement.
type VolumeStats struct {
	Name          string
	Space         DiskSpace
	Level         peer.SpaceLevel
	Low, Critical int64 // the free bytes below which the volume has that level
}

// read returns the durations of the finished writes.
func (o *operations) read() histogram.Reading {
	r := histogram.Reading{Sum: time.Duration(o.nanos.Load())}
	for _, bound := range appendBounds {
		r.Bounds = append(r.Bounds, time.Duration(math.Round(bound*float64(time.Second))))
	}
	for i := range o.buckets {
		r.Counts = append(r.Counts, o.buckets[i].Load())
	}
	return r
}

// DiskStats are the figures of a node's disks.
type DiskStats struct {
	Volumes        []VolumeStats
	Failed         bool // a store could not be written
	Appends        histogram.Reading
	Appending      time.Duration // age of the oldest write to the log that is under way
	Applying       time.Duration // the same for the state
	Stalls         uint64
	Transfers      uint64 // of leadership, for lack of space or a slow disk
	RefusedAppends uint64
	RefusedWrites  uint64
	Collections    uint64 // of Badger's value log
	Rewritten      uint64 // collections that rewrote a file
}

// Stats returns the current figures.
func (s *Disks) Stats() DiskStats {
	var volumes []VolumeStats
	for _, v := range s.volumes {
		level, space := v.now()
		low, critical := s.config.Thresholds(space.Size)
		volumes = append(volumes, VolumeStats{Name: v.name, Space: space, Level: level, Low: low, Critical: critical})
	}
	now := time.Now()
	appending, _ := s.appends.longest(now)
	applying, _ := s.applies.longest(now)
	return DiskStats{
		Volumes:        volumes,
		Failed:         s.failed.Load() != nil,
		Appends:        s.appends.read(),
		Appending:      appending,
		Applying:       applying,
		Stalls:         s.stalls.Load(),
		Transfers:      s.transfers.Load(),
		RefusedAppends: s.refusedAppends.Load(),
		RefusedWrites:  s.refusedWrites.Load(),
		Collections:    s.collections.Load(),
		Rewritten:      s.rewritten.Load(),
	}
}
