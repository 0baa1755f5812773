package nodecli

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// This file reads what the systemd unit lets its node do with files.

// unitDirs are the directories of systemd's units. A file in an earlier one hides the file with the same name in a later one.
var unitDirs = []string{"/etc/systemd/system", "/run/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}

// hiddenBy lists the directories that a unit's settings hide from its service.
var hiddenBy = map[string][]string{"ProtectHome": {"/home/", "/root/", "/run/user/"}, "PrivateTmp": {"/tmp/", "/var/tmp/"}}

// managedIn has the settings by which a unit makes systemd prepare directories for its service, and where those directories are.
var managedIn = map[string]string{"StateDirectory": "/var/lib", "LogsDirectory": "/var/log", "RuntimeDirectory": "/run", "CacheDirectory": "/var/cache"}

// unit holds the values of a systemd unit's settings, in the order of their lines.
type unit map[string][]string

// readUnit returns sluice.service with its drop-ins. It is empty on a machine without that service.
func readUnit(dirs []string) unit {
	files := map[string]string{}
	for _, dir := range slices.Backward(dirs) {
		for _, pattern := range []string{"sluice.service", "sluice.service.d/*.conf"} {
			names, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
			for _, name := range names {
				files[name] = filepath.Join(dir, name)
			}
		}
	}
	u := unit{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		text, _ := os.ReadFile(files[name]) // a file that this user cannot read adds nothing
		for line := range strings.Lines(string(text)) {
			key, value, _ := strings.Cut(line, "=")
			key = strings.TrimSpace(key)
			words := strings.Fields(value)
			if len(words) > 0 {
				u[key] = append(u[key], words...)
			} else {
				delete(u, key) // an empty value resets a list
			}
		}
	}
	return u
}

// last returns the value of a setting that is not a list.
func (u unit) last(setting string) string {
	if values := u[setting]; len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// on reports whether a boolean setting is true.
func (u unit) on(setting string) bool {
	return slices.Contains([]string{"yes", "true", "on", "1"}, u.last(setting))
}

// starts reports whether the service's node has the configuration with this absolute path.
func (u unit) starts(configPath string) bool {
	return slices.Contains(u["ExecStart"], configPath) || slices.Contains(u["ExecStart"], "--config="+configPath)
}

// managedDirs returns the directories that systemd prepares for the service.
func (u unit) managedDirs() (dirs []string) {
	for setting, parent := range managedIn {
		for _, name := range u[setting] {
			dirs = append(dirs, filepath.Join(parent, name))
		}
	}
	return dirs
}

// willPrepare reports whether systemd creates path's directory at the next start, or gives all of it to the service's user. The present
// owners and modes then say nothing.
func (u unit) willPrepare(path string, uid int) bool {
	return slices.ContainsFunc(u.managedDirs(), func(dir string) bool {
		if _, inside := below(dir, path); !inside {
			return false
		}
		info, err := os.Stat(dir)
		if err != nil || u.on("DynamicUser") {
			return true
		}
		stat := info.Sys().(*syscall.Stat_t)
		return int(stat.Uid) != uid || stat.Gid == 0
	})
}

// protects reports whether the unit makes a path read-only. It knows only ProtectSystem=strict, which the shipped unit has.
func (u unit) protects(path string) bool {
	if u.last("ProtectSystem") != "strict" {
		return false
	}
	writable := slices.Concat(u["ReadWritePaths"], u["BindPaths"], u.managedDirs())
	target := resolved(path)
	return !slices.ContainsFunc(writable, func(dir string) bool {
		dir, _, _ = strings.Cut(strings.TrimLeft(dir, "-+"), ":")
		_, inside := below(resolved(dir), target)
		return inside || !filepath.IsAbs(dir) || strings.Contains(dir, "%") // quotes and specifiers could mean any directory
	})
}

// resolved returns a path without links, as far as it exists.
func resolved(path string) string {
	target, err := filepath.EvalSymlinks(path)
	switch {
	case err == nil:
		return target
	case path == filepath.Dir(path):
		return path
	}
	return filepath.Join(resolved(filepath.Dir(path)), filepath.Base(path))
}

// passes reports whether systemd reads the file for the service, as a credential.
func (u unit) passes(path string) bool {
	return slices.ContainsFunc(u["LoadCredential"], func(value string) bool { return strings.HasSuffix(value, ":"+path) })
}

// hides returns the setting that keeps the service from seeing a file, or "".
func (u unit) hides(path string) string {
	target := resolved(path)
	holds := func(dir string) bool { return strings.HasPrefix(path, dir) || strings.HasPrefix(target, dir) }
	for _, mount := range slices.Concat(u["BindPaths"], u["BindReadOnlyPaths"]) {
		source, _, _ := strings.Cut(strings.TrimPrefix(mount, "-"), ":")
		if path == source || target == source || holds(strings.TrimSuffix(source, "/")+"/") {
			return ""
		}
	}
	for setting, dirs := range hiddenBy {
		on := u.on(setting) || u.last(setting) == "tmpfs"
		if on && slices.ContainsFunc(dirs, holds) {
			return setting
		}
	}
	return ""
}
