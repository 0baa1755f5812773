package config

import (
	"fmt"
	"os"
	"path/filepath"

	"sluice/node/base/finding"
	"sluice/raftfsm/state"
)

// resolveLive makes the relative paths in these sections absolute. They start at the configuration's directory, as those in the node's
// file do. Releases up to 0.9.0 read them from the working directory, so a file that exists there stays in use, with a note.
func (c *Config) resolveLive(sections []string) (found []Finding) {
	if c.origins.File() == "" {
		return nil
	}
	c.eachPath(func(key string, path *string) {
		if *path == "" || filepath.IsAbs(*path) || !inSections(key, sections) {
			return
		}
		proper, err := filepath.Abs(filepath.Join(filepath.Dir(c.origins.File()), *path))
		working, workingErr := filepath.Abs(filepath.Join(c.workDir, *path))
		if err != nil || workingErr != nil {
			return // the working directory is gone, and the check of the file says so
		}
		switch file, err := os.Stat(working); {
		case err != nil, isFile(proper, file):
			*path = proper
		default:
			*path = working
			found = append(found, finding.New(key, fmt.Sprintf("%s is read from the node's working directory, as %s: "+
				"a node that starts elsewhere looks for %s, and refuses all requests without it;", key, working, proper), "write the absolute path"))
		}
	})
	return found
}

// isFile reports whether path leads to the file.
func isFile(path string, file os.FileInfo) bool {
	other, err := os.Stat(path)
	return err == nil && os.SameFile(other, file)
}

// pathFindings names each path of the live settings that depends on the node's working directory.
func (in *Inputs) pathFindings() []Finding { return in.Live.relativePaths }

// LiveFiles returns the files that a stored text of the live settings names, whether they exist or not. They are those that a node with
// the configuration c and this working directory reads.
func (c Config) LiveFiles(text, workDir string) (files []string) {
	c.workDir = workDir
	live := c.ReadStored(state.Settings{Text: text})
	for _, path := range live.Config.Paths() {
		if inSections(path.Key, live.Sections) {
			files = append(files, path.Name)
		}
	}
	return files
}
