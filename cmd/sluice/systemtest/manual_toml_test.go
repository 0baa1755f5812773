package systemtest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/limiter/longtest"
	"sluice/node"
)

// smallestNode is what every configuration needs, and examples leave out.
const smallestNode = `
initial_members = ["127.0.0.1:7100"]
peer.listen = "127.0.0.1:7100"
secrets = { cluster_file = "cluster.secret", key_file = "key.secret" }
`

// exampleBackupKey is the public half of a key from `sluice backup key`.
const exampleBackupKey = "age10v2s82mjxgpgdg5878t942avlq8ydqy6k4ypa2uw2zupg2aamunqf7jkvv"

// TestManual_Settings_Long gives each block of toml to `sluice config check`.
func TestManual_Settings_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, page := range readManual(t) {
		for _, f := range page.settingsFiles(t) {
			if out, err := checkExample(t, f.text); err != nil {
				t.Errorf("%s: %v\n%s", f.place, err, out)
			}
		}
	}
	if out, err := checkExample(t, "peer.lisen = ':1'"); err == nil || !strings.Contains(string(out), "lisen") {
		t.Errorf("a misspelled setting: got %v, %s", err, out)
	}
}

// settingsFiles returns the page's blocks of toml. A block that adds to a file begins with what the page has written there before.
// Every reader starts with the settings.toml of one-node.md.
func (p manualPage) settingsFiles(t *testing.T) []fence {
	t.Helper()
	blocks := p.blocks("toml")
	files := map[string]string{"settings.toml": readPage(t, "docs/start/one-node.md").blocks("toml")[0].text}
	for i, f := range blocks {
		heading := fileHeading.FindStringSubmatch(f.text)
		if heading == nil {
			continue
		}
		adds, name := heading[1] != "", heading[2]
		if adds {
			blocks[i].text = files[name] + f.text
		}
		files[name] = blocks[i].text
	}
	return blocks
}

func checkExample(t *testing.T, example string) ([]byte, error) {
	t.Helper()
	settings, dir := map[string]any{}, t.TempDir()
	for _, text := range []string{smallestNode, strings.ReplaceAll(example, "/var/log/sluice", dir)} {
		if err := toml.Unmarshal([]byte(text), &settings); err != nil {
			return nil, err
		}
	}
	supplySecrets(t, dir, settings)
	text, err := toml.Marshal(settings)
	if err != nil {
		return nil, err
	}
	name := filepath.Join(dir, "node.toml")
	writeExample(t, name, string(text))
	cmd := exec.Command(binary, "config", "check", "--config", name)
	cmd.Env = cleanEnvironment()
	return cmd.CombinedOutput()
}

// supplySecrets writes a secret into dir for each setting that names a file, and points the setting there.
func supplySecrets(t *testing.T, dir string, settings any) {
	t.Helper()
	switch settings := settings.(type) {
	case []any:
		for _, element := range settings {
			supplySecrets(t, dir, element)
		}
	case map[string]any:
		for key, value := range settings {
			if name, ok := value.(string); ok && strings.HasSuffix(key, "file") {
				name = filepath.Join(dir, filepath.Base(name))
				writeExample(t, name, node.NewSecret())
				if key == "secret_file" {
					writeExample(t, name, exampleWebhookSecret)
				}
				if filepath.Base(name) == "backup.pub" {
					writeExample(t, name, exampleBackupKey)
				}
				settings[key] = name
			}
			if key == "upstream_headers" {
				name := filepath.Join(dir, "upstream.headers")
				writeExample(t, name, "X-Api-Key: "+node.NewSecret())
				settings[key] = name
			}
			supplySecrets(t, dir, value)
		}
	}
}
