package nodetest

import (
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"testing"
)

// Files describes everything below dir, by relative path: the mode, and for a file the hash of its content.
// It leaves out the paths for which skip, if not nil, returns true.
func Files(t *testing.T, dir string, skip func(path string) bool) map[string]string {
	t.Helper()
	files, root := map[string]string{}, os.DirFS(dir)
	err := fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		switch skipped := skip != nil && skip(path); {
		case err != nil:
			return err
		case skipped && entry.IsDir():
			return fs.SkipDir
		case skipped:
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if files[path] = info.Mode().String(); entry.IsDir() {
			return nil
		}
		file, err := root.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		hash := sha256.New()
		_, err = io.Copy(hash, file)
		files[path] += fmt.Sprintf(" %x", hash.Sum(nil))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// Changed returns the sorted keys whose values differ, or that only one of the maps has.
func Changed(before, after map[string]string) (keys []string) {
	for key, value := range before {
		if now, ok := after[key]; !ok || now != value {
			keys = append(keys, key)
		}
	}
	for key := range after {
		if _, ok := before[key]; !ok {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
