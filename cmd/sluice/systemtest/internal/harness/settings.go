package harness

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"

	"sluice/node/secret"
)

// smallestNode is what every configuration needs, and examples leave out.
const smallestNode = `
initial_members = ["127.0.0.1:7100"]
peer.listen = "127.0.0.1:7100"
secrets = { cluster_file = "cluster.secret", key_file = "key.secret" }
`

// exampleBackupKey is the public half of a key from `sluice backup key`.
const exampleBackupKey = "age10v2s82mjxgpgdg5878t942avlq8ydqy6k4ypa2uw2zupg2aamunqf7jkvv"

// SettingsFiles returns the page's blocks of toml. A block that names a file becomes that file, with what the page has written there before.
// Every reader starts with the settings.toml of one-node.md.
func (p ManualPage) SettingsFiles(t *testing.T) []Fence {
	t.Helper()
	blocks := p.Blocks("toml")
	first := ReadPageIn(t, p.root, "docs/start/one-node.md").Blocks("toml")[0].Text
	files := map[string]string{"settings.toml": first}
	for i, f := range blocks {
		heading := fileHeading.FindStringSubmatch(f.Text)
		if heading == nil {
			if strings.Contains(f.Text, `parent = "app"`) {
				blocks[i].Text += first
			}
			continue
		}
		text, err := Saved(t, files[heading[1]], f.Text)
		if err != nil {
			t.Fatalf("%s: %v", f.Place, err)
		}
		blocks[i].Text, files[heading[1]] = text, text
	}
	return blocks
}

// Saved returns what a file with this text holds after the reader has followed a block that names it.
func Saved(t *testing.T, text, block string) (string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file.toml")
	WriteExample(t, file, text)
	cmd := exec.CommandContext(t.Context(), saveBlock)
	cmd.Stdin = strings.NewReader(strings.Replace(block, fileHeading.FindStringSubmatch(block)[1], file, 1))
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return string(ReadFile(t, file)), nil
}

// CompleteExample returns the path of a configuration that has the example's settings, and what every node needs.
func CompleteExample(t *testing.T, example string) (string, error) {
	t.Helper()
	settings, dir := map[string]any{}, t.TempDir()
	for _, text := range []string{smallestNode, strings.ReplaceAll(example, "/var/log/sluice", dir)} {
		if err := toml.Unmarshal([]byte(text), &settings); err != nil {
			return "", err
		}
	}
	supplySecrets(t, dir, settings)
	text, err := toml.Marshal(settings)
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "node.toml")
	WriteExample(t, name, string(text))
	return name, nil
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
			if name, ok := value.(string); ok && name != "" && strings.HasSuffix(key, "file") {
				name = filepath.Join(dir, filepath.Base(name))
				WriteExample(t, name, secret.New())
				if key == "secret_file" {
					WriteExample(t, name, ExampleWebhookSecret)
				}
				if filepath.Base(name) == "backup.pub" {
					WriteExample(t, name, exampleBackupKey)
				}
				settings[key] = name
			}
			if key == "upstream_headers" {
				name := filepath.Join(dir, "upstream.headers")
				WriteExample(t, name, "X-Api-Key: "+secret.New())
				settings[key] = name
			}
			supplySecrets(t, dir, value)
		}
	}
}

var ExampleWebhookSecret = "whsec_" + strings.Repeat("c2x1", 8)
