package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"sluice/node/base/finding"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/report/accesslog"
	"sluice/node/report/webhook"
	"sluice/raftfsm/state"
)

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

// pathProblem returns what is wrong with a path that was meant for a shell, "" for nothing.
func pathProblem(path string) string {
	first, _ := utf8.DecodeRuneInString(path)
	switch {
	case path == "":
	case strings.ContainsRune(tomlfile.Quotes, first):
		return "it begins with a quote, which would be a part of the name: take the quotes out"
	case first == '~':
		return "~ stands for a home directory only in a shell: write the whole path"
	case first == '$', strings.Contains(path, "${"), strings.Contains(path, "/$"):
		return "variables are replaced only in a shell: write the whole path"
	}
	return ""
}

// pathProblems checks every setting that is a path.
func (c *Config) pathProblems() []tomlfile.Problem {
	var list []tomlfile.Problem
	c.eachPath(func(key string, path *string) {
		if problem := pathProblem(*path); problem != "" {
			list = append(list, c.origins.Problem(key, "%s (it is %s)", problem, logging.Quote(*path)))
		}
	})
	return list
}

// Sets reports whether the file or a variable gives key a value, which may be the default.
func (c *Config) Sets(key string) bool {
	_, set := c.origins.Exactly(key)
	return set
}

// eachPath calls fn with every setting that is a path, which fn may change.
func (c *Config) eachPath(fn func(key string, path *string)) {
	for _, p := range []struct {
		key  string
		path *string
	}{
		{"data_dir", &c.DataDir}, {"settings_file", &c.SettingsFile},
		{"secrets.cluster_file", &c.Secrets.ClusterFile}, {"secrets.key_file", &c.Secrets.KeyFile}, {"secrets.previous_key_file", &c.Secrets.PreviousKeyFile},
		{"secrets.previous_cluster_file", &c.Secrets.PreviousClusterFile},
		{"admin.token_file", &c.Admin.TokenFile}, {"admin.read_token_file", &c.Admin.ReadTokenFile},
		{"admin.tls_cert", &c.Admin.TLSCert}, {"admin.tls_key", &c.Admin.TLSKey}, {"admin.client_ca", &c.Admin.ClientCA},
		{"http.tls_cert", &c.HTTP.TLSCert}, {"http.tls_key", &c.HTTP.TLSKey}, {"http.acme.ca_file", &c.HTTP.ACME.CAFile},
		{"grpc.tls_cert", &c.GRPC.TLSCert}, {"grpc.tls_key", &c.GRPC.TLSKey}, {"grpc.client_ca", &c.GRPC.ClientCA}, {"grpc.token_file", &c.GRPC.TokenFile},
		{"peer.tls_cert", &c.Peer.TLSCert}, {"peer.tls_key", &c.Peer.TLSKey}, {"peer.tls_ca", &c.Peer.TLSCA},
		{"tracing.headers_file", &c.Tracing.HeadersFile}, {"tracing.ca", &c.Tracing.CA},
		{"mail.password_file", &c.Mail.PasswordFile}, {"mail.ca_file", &c.Mail.CAFile},
		{"backup.dir", &c.Backup.Dir}, {"backup.key_file", &c.Backup.KeyFile},
	} {
		fn(p.key, p.path)
	}
	if c.AccessLog.Path != accesslog.Stdout {
		fn("access_log.path", &c.AccessLog.Path)
	}
	for i := range c.Auth.Issuers {
		fn(issuerKey(i)+".ca_file", &c.Auth.Issuers[i].CAFile)
		fn(issuerKey(i)+".jwks_token_file", &c.Auth.Issuers[i].JWKSTokenFile)
		fn(issuerKey(i)+".introspection.client_secret_file", &c.Auth.Issuers[i].Introspection.ClientSecretFile)
	}
	for i := range c.Webhooks {
		fn(webhook.Key(i)+".secret_file", &c.Webhooks[i].SecretFile)
	}
	for i := range c.Admin.Tokens {
		fn(fmt.Sprintf("admin.tokens[%d].file", i), &c.Admin.Tokens[i].File)
	}
	for i := range c.Routes {
		fn(fmt.Sprintf("routes[%d].upstream_ca_file", i), &c.Routes[i].UpstreamCAFile)
		fn(fmt.Sprintf("routes[%d].upstream_headers", i), &c.Routes[i].UpstreamHeaders)
	}
	for _, p := range c.OAuth.All() {
		fn(p.Key+".client_secret_file", &p.ClientSecretFile)
		fn(p.Key+".ca_file", &p.CAFile)
		p.Put() // what a map holds has no address
	}
	if socket, ok := netname.SocketPath(c.Admin.Listen); ok && !strings.HasPrefix(socket, "@") {
		fn("admin.listen", &socket)
		c.Admin.Listen = netname.SocketPrefix + socket
	}
}

// withoutServiceLinks drops problems about variables that Kubernetes sets. They matter to a node, but not to other commands.
func withoutServiceLinks(problems []tomlfile.Problem) []tomlfile.Problem {
	return slices.DeleteFunc(problems, func(m tomlfile.Problem) bool { return m.Key == "" && tomlfile.ServiceLink.MatchString(m.Source) })
}
