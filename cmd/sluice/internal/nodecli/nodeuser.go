package nodecli

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/datadir"
)

// This file checks a configuration's files as the node would read them. Root can read more than the service can.

// unitDirs are the directories of systemd's units. A file in an earlier one hides the file with the same name in a later one.
var unitDirs = []string{"/etc/systemd/system", "/run/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system"}

// hiddenBy lists the directories that a unit's settings hide from its service.
var hiddenBy = map[string][]string{"ProtectHome": {"/home/", "/root/", "/run/user/"}, "PrivateTmp": {"/tmp/", "/var/tmp/"}}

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

// passes reports whether systemd reads the file for the service, as a credential.
func (u unit) passes(path string) bool {
	return slices.ContainsFunc(u["LoadCredential"], func(value string) bool { return strings.HasSuffix(value, ":"+path) })
}

// hides returns the setting that keeps the service from seeing a file, or "".
func (u unit) hides(path string) string {
	target, _ := filepath.EvalSymlinks(path) // "" for a missing file
	holds := func(dir string) bool { return strings.HasPrefix(path, dir) || strings.HasPrefix(target, dir) }
	for _, mount := range slices.Concat(u["BindPaths"], u["BindReadOnlyPaths"]) {
		source, _, _ := strings.Cut(strings.TrimPrefix(mount, "-"), ":")
		if path == source || target == source || holds(strings.TrimSuffix(source, "/")+"/") {
			return ""
		}
	}
	for setting, dirs := range hiddenBy {
		values := u[setting]
		on := len(values) > 0 && slices.Contains([]string{"yes", "true", "on", "1", "tmpfs"}, values[len(values)-1])
		if on && slices.ContainsFunc(dirs, holds) {
			return setting
		}
	}
	return ""
}

// nodeUser is the user that a node runs as.
type nodeUser struct {
	name   string
	uid    int
	groups []int // never empty
}

// findNodeUser completes the owner of a data directory with its name, and with the groups that the machine and the unit give it.
func findNodeUser(owner datadir.Owner, u unit) nodeUser {
	found := nodeUser{name: strconv.Itoa(owner.UID), uid: owner.UID}
	ids := []string{strconv.Itoa(owner.GID)}
	if account, err := user.LookupId(found.name); err == nil {
		others, _ := account.GroupIds() // without them, the primary group still counts
		found.name, ids = account.Username, append(others, account.Gid)
	}
	for _, name := range slices.Concat(u["Group"], u["SupplementaryGroups"]) {
		if group, err := user.LookupGroup(name); err == nil {
			name = group.Gid
		}
		ids = append(ids, name)
	}
	for _, id := range ids {
		if gid, err := strconv.Atoi(id); err == nil {
			found.groups = append(found.groups, gid)
		}
	}
	return found
}

// checkAsNodeUser returns an error that names each file that the node could not read. If it cannot tell, it returns a note that says
// why. The node's user is the owner of the data directory.
func checkAsNodeUser(configPath string, cfg *config.Config, unitDirs []string) (note string, err error) {
	owner, known := datadir.OwnerOf(cfg.DataDir)
	if !known {
		return fmt.Sprintf("the files were read as your user: %s does not show yet which user runs the node", cfg.DataDir), nil
	}
	configPath, err = filepath.Abs(configPath)
	if err != nil {
		return "", err
	}
	service, files := readUnit(unitDirs), cfg.Files()
	switch {
	case slices.Contains(service["ExecStart"], configPath):
		files = append(files, configPath)
	case slices.Contains(service["StateDirectory"], strings.TrimPrefix(cfg.DataDir, "/var/lib/")):
		// This is a draft of the service's file. It gets its path and its mode later, and so do the files that are next to it.
		files = slices.DeleteFunc(files, func(path string) bool {
			_, withDraft := below(filepath.Dir(configPath), path)
			_, installed := below(serviceDir, path)
			return withDraft && !installed
		})
	default: // a different node from the service's
		service, files = nil, append(files, configPath)
	}
	who := findNodeUser(owner, service)
	files = slices.DeleteFunc(files, service.passes)
	slices.Sort(files)
	var mistakes []string
	judge := func() {
		for _, path := range slices.Compact(files) {
			setting := service.hides(path)
			if setting != "" {
				mistakes = append(mistakes, fmt.Sprintf("%s: the unit's %s hides this file from the node", path, setting))
			} else if denied(path) {
				mistakes = append(mistakes, fmt.Sprintf("%s: the node's user, %s, cannot read this file", path, who.name))
			}
		}
	}
	if who.uid == os.Geteuid() {
		judge()
	} else if !readAs(who, judge) {
		return fmt.Sprintf("the files were read as your user, but the node runs as %s: on Linux, repeat the check as root", who.name), nil
	}
	if len(mistakes) > 0 {
		return "", shell.Usagef("%s\nGive the node a copy, for example with `install -o %s -m 600 FILE %s/`.",
			strings.Join(mistakes, "\n"), who.name, serviceDir)
	}
	return "", nil
}

// denied reports whether this thread does not have permission to read a file. Loading the configuration finds all other mistakes.
func denied(path string) bool {
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err == nil {
		file.Close()
	}
	return errors.Is(err, fs.ErrPermission)
}
