package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// handOverEvery is how often root gives its new files to the directory's owner.
const handOverEvery = time.Second

// Owner is the user and the group of a file.
type Owner struct{ UID, GID int }

func ownerOf(info fs.FileInfo) Owner {
	stat := info.Sys().(*syscall.Stat_t)
	return Owner{UID: int(stat.Uid), GID: int(stat.Gid)}
}

// OwnerOf returns the user whose node has this data directory. A volume can belong to root although another user's node writes to
// it, so there the identity file decides. known is false if the directory is missing, or is root's and has no node yet.
func OwnerOf(path string) (owner Owner, known bool) {
	info, err := os.Stat(path)
	if err != nil {
		return Owner{}, false
	}
	owner = ownerOf(info)
	identity, err := os.Lstat(filepath.Join(path, IdentityFile))
	if err != nil {
		return owner, owner.UID != 0
	}
	markedByRoot := owner.GID == 0 && ownerOf(identity).UID == owner.UID // see keepOwner
	if owner.UID == 0 || markedByRoot {
		return ownerOf(identity), true
	}
	return owner, true
}

// keepOwner makes sure that a node that runs as root leaves no file of its own in another user's data directory, where that user's node
// could not open it. The process stays root, because it may need root's files and ports. Call d.release after the last write.
//
// A process that is killed cannot hand over its last files. So the directory itself has root's group until the release. If systemd finds
// it so, it gives the whole StateDirectory back to the service before the next start. [FinishHandOver] does the same for commands.
func (d *Dir) keepOwner() {
	path := d.path
	owner, _ := OwnerOf(path)
	forOtherUser := os.Geteuid() == 0 && owner.UID != 0
	if !forOtherUser || os.Chown(path, owner.UID, 0) != nil { // in a container, root may lack the right to change owners
		return
	}
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for {
			_ = owner.takeStores(path) // release reports an error that lasts
			select {
			case <-stop:
				return
			case <-time.After(handOverEvery):
			}
		}
	})
	d.owner = owner
	d.release = sync.OnceValue(func() error {
		close(stop)
		running.Wait()
		err := owner.takeStores(path)
		if err == nil {
			err = os.Chown(path, owner.UID, owner.GID)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("give root's files in %s to the user %d: %w", path, owner.UID, err)
		}
		return nil
	})
}

// FinishHandOver gives a data directory's owner the last files of a node that ran as root and was killed. It needs root. If the directory
// does not have root's group, as such a node leaves it, root's files stay root's.
func FinishHandOver(path string) error {
	info, err := os.Stat(path)
	if err != nil || ownerOf(info).GID != 0 {
		return err
	}
	owner, _ := OwnerOf(path)
	return owner.takeStores(path)
}

// Give hands a file to the directory's owner, if the node runs as root for another user. It is for a file that the node has just created
// outside the directory, and that the owner's node will need. A group that the file has inherited from its directory stays.
func (d *Dir) Give(path string) {
	if d.release == nil {
		return
	}
	info, err := os.Lstat(path)
	if err == nil && ownerOf(info).UID == 0 {
		// Some file systems have no owners. This node can use the file all the same.
		_ = os.Lchown(path, d.owner.UID, cmp.Or(ownerOf(info).GID, d.owner.GID))
	}
}

// MakeOutside creates a private directory and its missing parents outside the data directory, and calls Give for each.
func (d *Dir) MakeOutside(path string) error {
	var missing []string
	for dir := filepath.Clean(path); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			missing = append(missing, dir)
		}
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	for _, dir := range missing {
		d.Give(dir)
	}
	return nil
}

// takeStores gives o root's files in a data directory, and in the stores that are links to other directories.
func (o Owner) takeStores(path string) error {
	err := o.takeTree(path)
	for _, store := range Stores(path) {
		if _, notLink := os.Readlink(store); notLink == nil {
			err = errors.Join(err, o.takeTree(store))
		}
	}
	return err
}

// takeTree gives o root's files below a directory, if that directory is o's. The user can replace any name there at any time, so
// takeTree follows no link out of the directory.
func (o Owner) takeTree(path string) error {
	root, err := os.OpenRoot(path)
	if err != nil {
		return unlessGone(err)
	}
	defer root.Close()
	if info, err := root.Stat("."); err != nil || ownerOf(info).UID != o.UID {
		return err
	}
	var problems error
	err = fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case name == lostAndFound && entry.IsDir():
			return fs.SkipDir
		case entry.IsDir(), entry.Type().IsRegular():
			err = o.take(root, name)
		}
		problems = errors.Join(problems, unlessGone(err))
		return nil
	})
	return errors.Join(err, problems)
}

// take gives o one file or directory, if it is root's. A file with a second name is left alone: it may be a hard link to a secret.
func (o Owner) take(root *os.Root, name string) error {
	if info, err := root.Lstat(name); err != nil || ownerOf(info).UID != 0 {
		return err
	}
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	oneName := info.IsDir() || info.Sys().(*syscall.Stat_t).Nlink == 1
	if !oneName || ownerOf(info).UID != 0 {
		return nil
	}
	return file.Chown(o.UID, o.GID)
}

// unlessGone drops the error about a file that a running node has just removed.
func unlessGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
