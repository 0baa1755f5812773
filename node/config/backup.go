package config

import (
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"

	"sluice/node/base/tomlfile"
	"sluice/raftfsm/backupfile"
)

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
