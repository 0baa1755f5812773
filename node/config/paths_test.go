package config

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/node/base/tomlfile"
)

// readNames are the last parts of the settings whose files a node only reads.
var readNames = []string{
	"ca", "ca_file", "client_ca", "client_secret_file", "cluster_file", "file", "headers_file", "jwks_token_file", "key_file", "password_file",
	"previous_cluster_file", "previous_key_file", "read_token_file", "secret_file", "settings_file", "tls_ca", "tls_cert", "tls_key", "token_file",
	"upstream_ca_file", "upstream_headers",
}

// TestPaths_EverySettingIsClassified gives each text setting a value, and looks for it in Paths. `sluice config check` judges only those.
func TestPaths_EverySettingIsClassified(t *testing.T) {
	t.Parallel()
	const value = "/marked"
	looksLikePath := regexp.MustCompile(`[._](file|dir|path|ca|cert|socket|tls_key)$`)
	urlPaths := []string{"routes.0.path"}
	file, found := write(t, fmt.Sprintf(oneOfEach, "secret")+"webhooks = [{}]\nadmin.tokens = [{}]\n"), 0
	eachSetting(reflect.TypeFor[Config](), "", "", func(key, _ string, typ reflect.Type) {
		if typ != reflect.TypeFor[string]() {
			return
		}
		text := value
		if key == "admin.listen" {
			text = "unix:" + value
		}
		cfg, err := LoadUnchecked(file, []string{tomlfile.EnvironmentName(key) + "=" + text})
		if err != nil {
			t.Fatalf("%s: %v", key, err)
		}
		paths := cfg.Paths()
		i := slices.IndexFunc(paths, func(p Path) bool { return p.Name == value })
		if i < 0 {
			if looksLikePath.MatchString(key) && !slices.Contains(urlPaths, key) {
				t.Errorf("%s looks like a path: add it to eachPath", key)
			}
			return
		}
		found++
		if read := slices.Contains(readNames, key[strings.LastIndex(key, ".")+1:]); read != (paths[i].Use == ReadsFile) {
			t.Errorf("%s: if the node only reads this file, add its name to readNames; otherwise add the setting to writtenPaths", key)
		}
	})
	if found < len(readNames) {
		t.Errorf("only %d settings are paths", found)
	}
}
