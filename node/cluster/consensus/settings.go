package consensus

import (
	"time"

	"sluice/node/base/tomlfile"
	"sluice/node/cluster/timeouts"
)

// RaftSettings is the section [raft] of the configuration. It tunes elections and snapshots.
type RaftSettings struct {
	HeartbeatTimeout  tomlfile.Duration `toml:"heartbeat_timeout"`
	ElectionTimeout   tomlfile.Duration `toml:"election_timeout"`
	SnapshotThreshold uint64            `toml:"snapshot_threshold"`
	SnapshotInterval  tomlfile.Duration `toml:"snapshot_interval"`
	TrailingLogs      uint64            `toml:"trailing_logs"`
}

// DefaultRaftSettings returns the settings of an empty section.
func DefaultRaftSettings() RaftSettings {
	return RaftSettings{
		HeartbeatTimeout:  tomlfile.Duration(time.Second),
		ElectionTimeout:   tomlfile.Duration(time.Second),
		SnapshotThreshold: 8192,
		SnapshotInterval:  tomlfile.Duration(2 * time.Minute),
		TrailingLogs:      16384,
	}
}

// StorageSettings is the section [storage] of the configuration. It says when a disk is too full, and when it is too slow.
type StorageSettings struct {
	// A volume is low, or critical, if its free space is below both the bytes and the percentage. A percentage of 0 is ignored. 0
	// bytes turns the threshold off.
	LowFreeBytes        int64 `toml:"low_free_bytes"`
	LowFreePercent      int   `toml:"low_free_percent"`
	CriticalFreeBytes   int64 `toml:"critical_free_bytes"`
	CriticalFreePercent int   `toml:"critical_free_percent"`
	// AppendTimeout is how long one write of the Raft log may take until this node gives up leading.
	AppendTimeout tomlfile.Duration `toml:"append_timeout"`
}

// DefaultStorageSettings returns the settings of an empty section.
func DefaultStorageSettings() StorageSettings {
	return StorageSettings{
		LowFreeBytes: 1 << 30, LowFreePercent: 10,
		CriticalFreeBytes: 256 << 20, CriticalFreePercent: 4,
		AppendTimeout: tomlfile.Duration(timeouts.Write),
	}
}

// Thresholds returns the free bytes below which a volume of this size is low, and below which it is critical.
func (c *StorageSettings) Thresholds(size int64) (low, critical int64) {
	return threshold(c.LowFreeBytes, c.LowFreePercent, size), threshold(c.CriticalFreeBytes, c.CriticalFreePercent, size)
}

// threshold returns the smaller of bytes and a percentage of the volume, so that one default suits small and large volumes. A
// percentage of 0 is ignored.
func threshold(bytes int64, percent int, size int64) int64 {
	if percent == 0 {
		return bytes
	}
	return min(bytes, size/100*int64(percent))
}
