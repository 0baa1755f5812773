package nodecli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
	"sluice/node/datadir"
)

// This file judges each path of a configuration for what the node does there, and as the node's user. Root can do more than that user.

// checkPaths reports the paths that the node could not use. If the systemd unit says who runs the node, they are an error. Otherwise that
// user is a guess, and they are notes.
func checkPaths(configPath string, cfg *config.Config, unitDirs []string) (notes []string, err error) {
	configPath, err = filepath.Abs(configPath)
	if err != nil {
		return nil, err
	}
	service, draft := serviceOf(configPath, cfg.DataDir, unitDirs)
	owner, known := datadir.OwnerOf(cfg.DataDir)
	stated := false
	if service != nil {
		owner, stated = userOfUnit(service, owner)
	}
	if !stated && !known {
		owner = datadir.Owner{UID: os.Geteuid(), GID: os.Getegid()}
		notes = append(notes, fmt.Sprintf("the paths were checked as your user: %s does not show yet which user runs the node", cfg.DataDir))
	}
	who := findNodeUser(owner, service)
	paths := cfg.Paths()
	if draft { // it gets its path and its mode later, and so do the files that are next to it
		paths = slices.DeleteFunc(paths, func(p config.Path) bool {
			_, withDraft := below(filepath.Dir(configPath), p.Name)
			_, installed := below(serviceDir, p.Name)
			return p.Use == config.ReadsFile && withDraft && !installed
		})
	} else {
		paths = append(paths, config.Path{Key: "--config", Name: configPath, Use: config.ReadsFile})
	}

	var findings []string
	var open []config.Path // not decided by the unit
	for _, p := range paths {
		switch finding, decided := judgeByUnit(service, p, who); {
		case !decided:
			open = append(open, p)
		case finding != "":
			findings = append(findings, p.Key+": "+finding)
		}
	}
	err = who.act(func() error {
		for _, p := range open {
			if name, problem := tryPath(p, who); problem != "" {
				findings = append(findings, fmt.Sprintf("%s: %s: the node's user, %s, %s", p.Key, name, who.name, problem))
			}
		}
		return nil
	})
	switch {
	case errors.Is(err, errCannotAct):
		notes = append(notes, fmt.Sprintf("the node seems to run as %s, and the paths were not checked as that user: repeat the check as root", who.name))
	case err != nil:
		return nil, err
	}

	basis := fmt.Sprintf("%s belongs to %s", cfg.DataDir, who.name)
	switch {
	case len(findings) > 0 && stated:
		return nil, shell.Usagef("%s\nThese paths were checked for the node of sluice.service.", strings.Join(findings, "\n"))
	case !known:
		basis = "you have run this check"
	}
	for _, finding := range findings {
		notes = append(notes, fmt.Sprintf("%s. That the node runs as this user is a guess, because %s", finding, basis))
	}
	return notes, nil
}

// userOfUnit returns the user that a unit states. If the machine does not know the name, as with DynamicUser, that is the owner of the
// data directory. stated is false if that is root or unknown.
func userOfUnit(u unit, ofData datadir.Owner) (owner datadir.Owner, stated bool) {
	name := u.last("User")
	if name == "" && !u.on("DynamicUser") {
		return datadir.Owner{}, true
	}
	if account, err := user.Lookup(name); err == nil {
		name = account.Uid
	}
	switch uid, err := strconv.Atoi(name); {
	case err != nil:
		return ofData, ofData.UID != 0
	case uid == ofData.UID:
		return ofData, true
	default:
		return datadir.Owner{UID: uid}, true
	}
}

// judgeByUnit reports whether owners and modes do not matter for a path. If the unit keeps the node from using it, finding says how.
func judgeByUnit(u unit, p config.Path, who nodeUser) (finding string, decided bool) {
	reads := p.Use == config.ReadsFile
	switch {
	case reads && u.passes(p.Name):
		return "", true
	case p.Use == config.AppendsToFile && strings.HasPrefix(p.Name, "/dev/"): // /dev/stderr is another file in each process
		return "", true
	}
	names := []string{p.Name}
	if p.Use == config.KeepsData {
		names = append(names, datadir.Stores(p.Name)...)
	}
	for _, name := range names {
		switch setting := u.hides(name); {
		case setting != "" && reads:
			return fmt.Sprintf("%s: the unit's %s hides this file from the node: %s", name, setting, installCopy(who)), true
		case setting != "":
			return fmt.Sprintf("%s: the unit's %s hides this path from the node: choose another place", name, setting), true
		case !reads && u.protects(name):
			return fmt.Sprintf("%s: the unit's ProtectSystem makes this path read-only: choose another place, or add it to ReadWritePaths with "+
				"`systemctl edit sluice`", resolved(name)), true
		}
	}
	return "", !reads && u.willPrepare(p.Name, who.uid)
}

func installCopy(who nodeUser) string {
	return fmt.Sprintf("give the node a copy, for example with `install -o %s -m 600 FILE %s/`", who.name, serviceDir)
}

// tryPath returns what the effective user cannot do at a path, with the cure, or "". name is the path, or a file below it. tryPath
// changes nothing.
func tryPath(p config.Path, who nodeUser) (name, problem string) {
	if p.Use == config.ReadsFile {
		if errors.Is(access(p.Name, unix.R_OK), fs.ErrPermission) { // loading the configuration finds all other mistakes
			return p.Name, "cannot read this file: " + installCopy(who)
		}
		return "", ""
	}
	if err := tryToWrite(p); err != nil {
		return p.Name, fmt.Sprintf("cannot write there (%v): correct that, or choose another place", err)
	}
	var denied *fs.PathError
	if p.Use == config.KeepsData && errors.As(datadir.CheckAccess(p.Name), &denied) {
		return denied.Path, fmt.Sprintf("cannot read and write this (%v): if root has left files there, %s", denied.Err, giveBack(who, p.Name))
	}
	return "", ""
}

// tryToWrite returns why the effective user could not write at a path as the node does. The error names the file or directory at fault.
func tryToWrite(p config.Path) error {
	const enterAndChange = unix.W_OK | unix.X_OK
	isDir, parent := p.Use == config.KeepsData || p.Use == config.WritesFiles, filepath.Dir(p.Name)
	info, err := os.Stat(p.Name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		for isDir && !present(parent) {
			parent = filepath.Dir(parent)
		}
		return access(parent, enterAndChange)
	case err != nil: // a directory above it is at fault
		for access(filepath.Dir(parent), unix.X_OK) != nil && parent != filepath.Dir(parent) {
			parent = filepath.Dir(parent)
		}
		if above := access(parent, unix.X_OK); above != nil {
			return above
		}
		return err
	case isDir && !info.IsDir():
		return syscall.ENOTDIR
	case isDir:
		return access(p.Name, unix.R_OK|enterAndChange)
	case info.IsDir():
		return syscall.EISDIR
	case p.Use == config.AppendsToFile && info.Mode().Type() == fs.ModeSocket:
		return errors.New("it is a socket")
	case p.Use == config.AppendsToFile:
		return access(p.Name, unix.W_OK)
	case info.Mode().Type() != fs.ModeSocket:
		return errors.New("it exists, and is not a socket")
	}
	// The node tries a socket that it finds, and then replaces it.
	return cmp.Or(access(p.Name, unix.W_OK), access(parent, enterAndChange))
}

// access returns an error that names path, unless the effective user has the rights in mode.
func access(path string, mode uint32) error {
	if err := unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
