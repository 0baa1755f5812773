package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"sluice/node/base/tomlfile"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/cluster/peer"
	"sluice/node/secret"
	"sluice/raftfsm/backupfile"
)

// These sections are declared, with their defaults, by the packages that use them.
type (
	// PeerConfig is the section [peer].
	PeerConfig = peer.Settings
	// GossipConfig is the section [gossip].
	GossipConfig = gossip.Settings
	// RaftConfig is the section [raft].
	RaftConfig = consensus.RaftSettings
	// StorageConfig is the section [storage].
	StorageConfig = consensus.StorageSettings
)

func (v *validator) raft() {
	r := v.c.Raft
	v.between("raft.heartbeat_timeout", r.HeartbeatTimeout, tomlfile.Duration(50*time.Millisecond), tomlfile.Duration(30*time.Second))
	v.between("raft.election_timeout", r.ElectionTimeout, tomlfile.Duration(50*time.Millisecond), tomlfile.Duration(30*time.Second))
	if r.ElectionTimeout < r.HeartbeatTimeout {
		v.fail("raft.election_timeout", "%s is shorter than %s, which is %s", r.ElectionTimeout, v.also("raft.heartbeat_timeout"), r.HeartbeatTimeout)
	}
	v.between("raft.snapshot_interval", r.SnapshotInterval, tomlfile.Duration(time.Second), day)
	if r.SnapshotThreshold < 16 || r.SnapshotThreshold > 1<<30 {
		v.fail("raft.snapshot_threshold", "want 16 to %d entries, not %d", 1<<30, r.SnapshotThreshold)
	}
	if r.TrailingLogs/2 < r.SnapshotThreshold {
		v.fail("raft.trailing_logs", "%d is less than twice %s, which is %d: the previous snapshot could then not replace an unreadable one",
			r.TrailingLogs, v.also("raft.snapshot_threshold"), r.SnapshotThreshold)
	}
}

func (v *validator) storage() {
	s := v.c.Storage
	v.count("storage.low_free_bytes", s.LowFreeBytes, 0, 1<<50)
	v.count("storage.critical_free_bytes", s.CriticalFreeBytes, 0, 1<<50)
	v.count("storage.low_free_percent", int64(s.LowFreePercent), 0, 90)
	v.count("storage.critical_free_percent", int64(s.CriticalFreePercent), 0, 90)
	// Zero bytes turns a threshold off.
	if s.CriticalFreeBytes > 0 && s.LowFreeBytes > 0 && s.CriticalFreeBytes > s.LowFreeBytes {
		v.fail("storage.critical_free_bytes", "%d is more than %s, which is %d: the node would stop before it hands over",
			s.CriticalFreeBytes, v.also("storage.low_free_bytes"), s.LowFreeBytes)
	}
	if s.CriticalFreePercent > 0 && s.LowFreePercent > 0 && s.CriticalFreePercent > s.LowFreePercent {
		v.fail("storage.critical_free_percent", "%d is more than %s, which is %d: the node would stop before it hands over",
			s.CriticalFreePercent, v.also("storage.low_free_percent"), s.LowFreePercent)
	}
	v.between("storage.append_timeout", s.AppendTimeout, tomlfile.Duration(100*time.Millisecond), tomlfile.Duration(time.Minute))
}

// peerFiles checks peer.tls_* except for the node's id, which only its data directory knows.
func (v *validator) peerFiles() {
	c := v.c.Peer
	set := []struct{ key, value string }{{"peer.tls_cert", c.TLSCert}, {"peer.tls_key", c.TLSKey}}
	switch {
	case c.TLSCA == "" && (c.TLSCert != "" || c.TLSKey != ""):
		first := set[slices.IndexFunc(set, func(s struct{ key, value string }) bool { return s.value != "" })]
		v.fail("peer.tls_ca", "is missing: %s is set, and the other nodes' certificates must be signed by an authority", v.also(first.key))
		return
	case c.TLSAcceptSecret && c.TLSCert == "":
		v.fail("peer.tls_accept_secret", "applies only to nodes with a certificate, and peer.tls_cert is missing: without it, certificates derived from the cluster secret are accepted anyway")
		return
	case c.TLSCA == "":
		return
	}
	text, err := os.ReadFile(c.TLSCA)
	if err == nil {
		if _, err = secret.ParseAuthorities(text); err != nil {
			err = fmt.Errorf("%s: %w", c.TLSCA, err)
		}
	}
	if err != nil {
		v.fail("peer.tls_ca", "%v", err)
	}
	for i, s := range set {
		if other := set[1-i]; s.value == "" && other.value != "" {
			v.fail(s.key, "is missing: %s is set", v.also(other.key))
			return
		}
	}
	if c.TLSCert == "" {
		return
	}
	cert, _, err := secret.LoadCertificate(c.TLSCert, c.TLSKey)
	if err == nil {
		if err = secret.PeerCertificateProblem(cert, secret.PeerIdentity{Cluster: v.c.Cluster}); err != nil {
			err = fmt.Errorf("%s: %w", c.TLSCert, err)
		}
	}
	if err != nil {
		v.fail("peer.tls_cert", "%v", err)
	}
}

// MembershipConfig says who votes, and when the leader removes a member by itself.
type MembershipConfig struct {
	Voter             bool              `toml:"voter"`               // false: a node that joins listens and limits, without a vote
	MinVoters         int               `toml:"min_voters"`          // only an operator with --force can go below it
	StabilizationTime tomlfile.Duration `toml:"stabilization_time"`  // for how long a node that joined answers before it votes
	DeadServerCleanup tomlfile.Duration `toml:"dead_server_cleanup"` // after how long a dead member is removed; 0: never
}

var defaultMembership = MembershipConfig{
	Voter: true, MinVoters: 3, StabilizationTime: tomlfile.Duration(10 * time.Second),
	// This is longer than a weekend, so that a machine that comes back on Monday is still a member.
	DeadServerCleanup: tomlfile.Duration(72 * time.Hour),
}

// MaxVoters bounds the voters of the Raft configuration, which rides in every one of its entries and snapshots.
const MaxVoters = 7

// MaxServers bounds the members of a cluster, with or without a vote.
const MaxServers = 27

func (v *validator) membership() {
	m := v.c.Membership
	if !m.Voter && len(v.c.Join) == 0 {
		v.fail("membership.voter", "applies only to nodes that join, and join is empty: initial members vote")
	}
	v.count("membership.min_voters", int64(m.MinVoters), 1, MaxVoters)
	v.between("membership.stabilization_time", m.StabilizationTime, 0, tomlfile.Duration(time.Hour))
	v.between("membership.dead_server_cleanup", m.DeadServerCleanup, 0, 366*day)
	if m.DeadServerCleanup != 0 && m.DeadServerCleanup < v.c.Limits.DeadAfter {
		v.fail("membership.dead_server_cleanup", "%s is shorter than %s, which is %s; \"0s\" turns it off", m.DeadServerCleanup, v.also("limits.dead_after"), v.c.Limits.DeadAfter)
	}
}

// BackupConfig sets the schedule and the encryption keys of this node's backups.
type BackupConfig struct {
	Dir      string            `toml:"dir"` // "": no scheduled backups
	Interval tomlfile.Duration `toml:"interval"`
	Keep     int               `toml:"keep"`     // how many of this node's backups stay in Dir
	KeyFile  string            `toml:"key_file"` // age keys; "": not encrypted
}

var defaultBackup = BackupConfig{Interval: day, Keep: 7}

func (v *validator) backup() {
	b := v.c.Backup
	v.between("backup.interval", b.Interval, tomlfile.Duration(time.Minute), 366*day)
	v.count("backup.keep", int64(b.Keep), 1, 10_000)
	if b.Dir != "" && within(b.Dir, v.c.DataDir) {
		v.fail("backup.dir", "is inside %s: the backups would be lost together with the data", v.also("data_dir"))
	}
	if _, err := b.Recipients(); err != nil {
		v.fail("backup.key_file", "%v", err)
	}
}

// within reports whether path is dir or below it.
func within(path, dir string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

// Recipients returns the public keys for encrypting backups, or nil if encryption is off. It reads the key file on each call, so
// the file can be replaced while the node runs.
func (c BackupConfig) Recipients() ([]age.Recipient, error) {
	if c.KeyFile == "" {
		return nil, nil
	}
	key, err := backupfile.ReadKeyFile(c.KeyFile)
	return key.Recipients, err
}
