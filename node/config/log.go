package config

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"sluice/node/base/logging"
	"sluice/node/report/accesslog"
)

// LogConfig configures the log on standard error.
type LogConfig struct {
	Level  string `toml:"level"`  // debug, info, warn, error
	Format string `toml:"format"` // json, text
}

var defaultLog = LogConfig{Level: "info", Format: "json"}

func (v *validator) log() {
	v.oneOf("log.level", v.c.Log.Level, "debug", "info", "warn", "error")
	v.oneOf("log.format", v.c.Log.Format, "json", "text")
}

// accessLog finds mistakes in the path. A file that cannot be written for another reason must not keep the node from starting, so the
// status reports that.
func (v *validator) accessLog() {
	settings := v.c.AccessLog
	if settings.Only != "" && settings.Only != accesslog.OnlyFailed {
		v.fail("access_log.only", `want "failed", or "" for all requests, not %s`, logging.Quote(settings.Only))
	}
	if settings.Path == "" || settings.Path == accesslog.Stdout {
		return
	}
	if info, err := os.Stat(settings.Path); err == nil && info.IsDir() {
		v.fail("access_log.path", "is a directory: name a file in it, such as %s", logging.Quote(filepath.Join(settings.Path, "access.log")))
	}
	dir := filepath.Dir(settings.Path)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		v.fail("access_log.path", "the directory %s does not exist: create it, and let the node's user write to it", logging.Quote(dir))
	}
}

// SlogLevel returns the configured level, or info if it is unknown.
func (c LogConfig) SlogLevel() slog.Level {
	var level slog.Level
	if level.UnmarshalText([]byte(c.Level)) != nil {
		return slog.LevelInfo
	}
	return level
}
