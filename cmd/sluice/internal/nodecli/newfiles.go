package nodecli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"sluice/cmd/sluice/internal/shell"
)

// newFiles creates files and directories, and remembers them so that a command that fails can remove them. It never replaces
// a file. Modes do not depend on the umask, because a service reads what root has written.
type newFiles struct{ paths []string }

// mkdir creates a directory and its missing parents.
func (n *newFiles) mkdir(path string) error {
	path = filepath.Clean(path)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
		return err
	}
	if err := n.mkdir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o755); err != nil {
		return err
	}
	n.paths = append(n.paths, path)
	return os.Chmod(path, 0o755)
}

// write creates a file. If the file exists, the error is fs.ErrExist.
func (n *newFiles) write(path string, text []byte, mode fs.FileMode) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, mode)
	if err != nil {
		return err
	}
	n.paths = append(n.paths, path)
	_, err = file.Write(text)
	if err := errors.Join(err, file.Chmod(mode), file.Sync(), file.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// mkdirLike is mkdir. A new directory gets the owner and the mode of model.
func (n *newFiles) mkdirLike(path, model string) error {
	if present(path) {
		return nil
	}
	if err := n.mkdir(path); err != nil {
		return err
	}
	return copyAccess(path, model)
}

// writeLike is write with the owner and the mode of model. A file that has this text already is no error.
func (n *newFiles) writeLike(path string, text []byte, model string) error {
	if old, err := os.ReadFile(path); err != nil || !slices.Equal(old, text) {
		if err := n.write(path, text, 0o600); err != nil {
			return err
		}
	}
	return copyAccess(path, model)
}

// copyBelow copies the file with the relative path name from one directory to another, with the directories on its way.
func (n *newFiles) copyBelow(to, from, name string) error {
	if dir, rest, nested := strings.Cut(name, string(filepath.Separator)); nested {
		to, from = filepath.Join(to, dir), filepath.Join(from, dir)
		if err := n.mkdirLike(to, from); err != nil {
			return err
		}
		return n.copyBelow(to, from, rest)
	}
	text, err := os.ReadFile(filepath.Join(from, name))
	if err != nil {
		return err
	}
	return n.writeLike(filepath.Join(to, name), text, filepath.Join(from, name))
}

// copyAccess gives path the owner, the group and the mode of model.
func copyAccess(path, model string) error {
	info, err := os.Stat(model)
	if err != nil {
		return err
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); ok {
		if err := os.Chown(path, int(owner.Uid), int(owner.Gid)); err != nil {
			return err
		}
	}
	return os.Chmod(path, info.Mode().Perm())
}

// giveTo makes the user and the group with this number own all that was created.
func (n *newFiles) giveTo(id int) error {
	for _, path := range n.paths {
		if err := os.Lchown(path, id, id); err != nil {
			return err
		}
	}
	return nil
}

// undo removes all that was created, and returns the error to report for cause. flag is the one that chooses the directory.
func (n *newFiles) undo(cause error, flag string) error {
	switch failed, ok := errors.AsType[*fs.PathError](cause); {
	case ok && errors.Is(cause, fs.ErrExist):
		cause = shell.Usagef("%s already exists, and is not replaced: choose another %s", failed.Path, flag)
	case errors.Is(cause, fs.ErrPermission):
		cause = shell.Usagef("%v: run the command as root, or choose another %s", cause, flag)
	case ok && failed.Op == "open":
		cause = shell.Usagef("%v", cause)
	}
	for _, path := range slices.Backward(n.paths) {
		cause = errors.Join(cause, os.Remove(path))
	}
	return cause
}
