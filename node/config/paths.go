package config

// PathUse is what a node does at a path of its configuration.
type PathUse int

// The uses of a path. A node creates a missing directory with its parents, and a missing log or socket only in a directory that exists.
const (
	ReadsFile     PathUse = iota
	KeepsData             // the data directory
	WritesFiles           // a directory in which it lists, creates and removes files
	AppendsToFile         // a log
	Listens               // a Unix socket
)

// writtenPaths has the settings whose paths a node does not just read.
var writtenPaths = map[string]PathUse{"data_dir": KeepsData, "backup.dir": WritesFiles, "access_log.path": AppendsToFile, "admin.listen": Listens}

// Path is a setting that names a place in the file system.
type Path struct {
	Key  string // such as "routes[0].upstream_ca_file"
	Name string
	Use  PathUse
}

// Paths returns all paths that the configuration sets.
func (c *Config) Paths() (paths []Path) {
	c.eachPath(func(key string, path *string) {
		if *path != "" {
			paths = append(paths, Path{Key: key, Name: *path, Use: writtenPaths[key]})
		}
	})
	return paths
}

// Files returns the files that a node reads beside its configuration, such as secrets and certificates.
func (c *Config) Files() (files []string) {
	for _, path := range c.Paths() {
		if path.Use == ReadsFile {
			files = append(files, path.Name)
		}
	}
	return files
}
