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
	"syscall"

	"sluice/node/datadir"
)

// This file lets root use files with the rights of a node's user.

// errCannotAct means that the process cannot take another user's rights.
var errCannotAct = errors.New("cannot take the rights of the user")

// nodeUser is the user that a node runs as.
type nodeUser struct {
	name   string
	uid    int
	groups []int // the primary one first; never empty
}

// findNodeUser completes the owner of a data directory with its name, and with the groups that the machine and the unit give it.
func findNodeUser(owner datadir.Owner, u unit) nodeUser {
	found := nodeUser{name: strconv.Itoa(owner.UID), uid: owner.UID}
	ids := []string{strconv.Itoa(cmp.Or(owner.GID, owner.UID))} // a directory has root's group if root has created it
	if account, err := user.LookupId(found.name); err == nil {
		others, _ := account.GroupIds() // without them, the primary group still counts
		found.name, ids = account.Username, append([]string{account.Gid}, others...)
	}
	for _, name := range slices.Concat(u["Group"], ids, u["SupplementaryGroups"]) {
		if group, err := user.LookupGroup(name); err == nil {
			name = group.Gid
		}
		if gid, err := strconv.Atoi(name); err == nil && !slices.Contains(found.groups, gid) {
			found.groups = append(found.groups, gid)
		}
	}
	return found
}

// act calls work with the user's rights, and then takes the previous ones back. The kernel judges links, directories and access control
// lists as it would for the node. The change affects the whole process, so nothing else may run meanwhile.
//
// Only the effective ids change. So the user cannot trace or signal the process, and the audit log still names root.
func (who nodeUser) act(work func() error) (err error) {
	uid, gid := os.Geteuid(), os.Getegid()
	if who.uid == uid {
		return work()
	}
	groups, err := os.Getgroups()
	if err != nil {
		return err
	}
	for _, step := range []struct{ do, undo func() error }{
		{func() error { return syscall.Setgroups(who.groups) }, func() error { return syscall.Setgroups(groups) }},
		{func() error { return syscall.Setegid(who.groups[0]) }, func() error { return syscall.Setegid(gid) }},
		{func() error { return syscall.Seteuid(who.uid) }, func() error { return syscall.Seteuid(uid) }},
	} {
		if err := step.do(); err != nil {
			return fmt.Errorf("%w %s: %w", errCannotAct, who.name, err)
		}
		defer func() { err = errors.Join(err, step.undo()) }()
	}
	return work()
}

// asOwner returns the function by which a command enters the data directory of a configuration. If root runs the command in another user's
// directory, work has only that user's rights. So no link leads it to root's files, and what it creates is the user's.
func asOwner(configPath string) func(dir string, work func(path string) error) error {
	return func(dir string, work func(path string) error) error {
		owner, _ := datadir.OwnerOf(dir)
		if os.Geteuid() != 0 || owner.UID == 0 {
			return work(dir)
		}
		service, _ := serviceOf(configPath, dir, unitDirs)
		who := findNodeUser(owner, service)
		_ = datadir.FinishHandOver(dir) // work names a file that it needs and cannot use
		opened, err := os.OpenFile(dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		defer opened.Close()
		path := dir
		err = who.act(func() error {
			path = reachable(opened)
			return work(path)
		})
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errCannotAct):
			return fmt.Errorf("%w: that user owns %s, so run the command as that user", err, dir)
		case errors.Is(err, fs.ErrPermission):
			err = fmt.Errorf("%w. In the data directory, root has only the rights of its owner, %s. If root has left files there, %s",
				err, who.name, giveBack(who, dir))
		}
		return datadir.ReplacePath(err, path, dir)
	}
}

// reachable returns a path by which the effective user gets to an open directory. The way to it may be root's alone: with DynamicUser,
// systemd keeps it in /var/lib/private.
func reachable(dir *os.File) string {
	if _, err := os.Stat(dir.Name()); errors.Is(err, fs.ErrPermission) {
		if alias := fmt.Sprint("/proc/self/fd/", dir.Fd()); present(alias) {
			return alias
		}
	}
	return dir.Name()
}

// giveBack returns the advice for files of another user in a data directory.
func giveBack(who nodeUser, dir string) string {
	return fmt.Sprintf("give them to the node's user, for example with `chown -R %s %s/`", who.name, dir)
}

// serviceOf returns the systemd unit if its node has this configuration, and otherwise nil. draft is true if the unit names another file,
// but has the same data directory.
func serviceOf(configPath, dataDir string, unitDirs []string) (service unit, draft bool) {
	service = readUnit(unitDirs)
	configPath, err := filepath.Abs(configPath)
	if err == nil && service.starts(configPath) {
		return service, false
	}
	if slices.Contains(service.managedDirs(), dataDir) {
		return service, true
	}
	return nil, false
}
