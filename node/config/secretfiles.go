package config

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"sluice/node/base/finding"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/node/report/webhook"
	"sluice/raftfsm/backupfile"
)

// secretFileFindings names the files with secrets that every user of the machine can read.
func (c *Config) secretFileFindings() (found []Finding) {
	files := map[string]string{
		"secrets.cluster_file": c.Secrets.ClusterFile, "secrets.key_file": c.Secrets.KeyFile, "secrets.previous_key_file": c.Secrets.PreviousKeyFile,
		"admin.token_file": c.Admin.TokenFile, "admin.read_token_file": c.Admin.ReadTokenFile, "grpc.token_file": c.GRPC.TokenFile,
		"http.tls_key": c.HTTP.TLSKey, "admin.tls_key": c.Admin.TLSKey, "grpc.tls_key": c.GRPC.TLSKey, "peer.tls_key": c.Peer.TLSKey,
		"tracing.headers_file": c.Tracing.HeadersFile, "secrets.previous_cluster_file": c.Secrets.PreviousClusterFile,
		"mail.password_file": c.Mail.PasswordFile,
	}
	if key, err := backupfile.ReadKeyFile(c.Backup.KeyFile); err == nil && len(key.Identities) > 0 {
		files["backup.key_file"] = c.Backup.KeyFile
	}
	for i, e := range c.Webhooks {
		files[webhook.Key(i)+".secret_file"] = e.SecretFile
	}
	for i, token := range c.Admin.Tokens {
		files[fmt.Sprintf("admin.tokens[%d].file", i)] = token.File
	}
	values := map[string]tomlfile.Secret{
		"secrets.cluster": c.Secrets.Cluster, "secrets.key": c.Secrets.Key, "secrets.previous_key": c.Secrets.PreviousKey,
		"admin.token": c.Admin.Token, "admin.read_token": c.Admin.ReadToken, "grpc.token": c.GRPC.Token,
		"secrets.previous_cluster": c.Secrets.PreviousCluster,
	}
	for _, p := range c.OAuth.All() {
		files[p.Key+".client_secret_file"], values[p.Key+".client_secret"] = p.ClientSecretFile, p.ClientSecret
	}
	for i, e := range c.Auth.Issuers {
		files[issuerKey(i)+".introspection.client_secret_file"] = e.Introspection.ClientSecretFile
		files[issuerKey(i)+".jwks_token_file"] = e.JWKSTokenFile
	}
	for i := range c.Routes {
		files[routes.Key(i)+".upstream_headers"] = c.Routes[i].UpstreamHeaders
	}
	for key, value := range values {
		if p, ok := c.origins.At(key); ok && value != "" && !p.Environment {
			files[key] = p.Source
		}
	}
	said := map[string]bool{}
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if path := files[key]; path != "" && !said[path] && openToAll(path) {
			said[path] = true
			found = append(found, finding.New(key, key+": every user of this machine can read "+path, "`chmod o= "+path+"`"))
		}
	}
	return found
}

// openToAll reports whether every user of the machine can read a file. Secrets that an orchestrator mounts are exempt, because a
// container has no other users.
func openToAll(path string) bool {
	path, err := filepath.EvalSymlinks(path)
	if err != nil || strings.HasPrefix(path, "/run/secrets/") || strings.Contains(path, "/..") { // of Docker, and of Kubernetes
		return false
	}
	for need := fs.FileMode(0o004); ; need = 0o001 {
		info, err := os.Stat(path)
		if err != nil || info.Mode()&need == 0 {
			return false
		}
		if path == filepath.Dir(path) {
			return true
		}
		path = filepath.Dir(path)
	}
}
