package systemtest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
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

// TestManual_NoWayAroundAGuard_Long loads each block of toml under the edition. Only the example of two sites needs bypasses.
func TestManual_NoWayAroundAGuard_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const edition, finding = "SLUICE_EDITION=2027", "reaches your application"
	bypasses := regexp.MustCompile(`(?m)^bypasses = \[".*\n`)
	var needing []string
	for _, page := range readManual(t) {
		for _, f := range page.settingsFiles(t) {
			if out, err := checkExample(t, f.text, edition); err != nil || strings.Contains(string(out), finding) {
				t.Errorf("%s: %v\n%s", f.place, err, out)
			}
			if !bypasses.MatchString(f.text) {
				continue
			}
			needing = append(needing, f.place)
			if out, _ := checkExample(t, bypasses.ReplaceAllString(f.text, ""), edition); !strings.Contains(string(out), finding) {
				t.Errorf("%s does not need its bypasses:\n%s", f.place, out)
			}
		}
	}
	if len(needing) != 1 {
		t.Errorf("the examples with bypasses are %q, want one", needing)
	}
}

// settingsFiles returns the page's blocks of toml. A block that names a file becomes that file, with what the page has written there before.
// Every reader starts with the settings.toml of one-node.md.
func (p manualPage) settingsFiles(t *testing.T) []fence {
	t.Helper()
	blocks := p.blocks("toml")
	first := readPageIn(t, p.root, "docs/start/one-node.md").blocks("toml")[0].text
	files := map[string]string{"settings.toml": first}
	for i, f := range blocks {
		heading := fileHeading.FindStringSubmatch(f.text)
		if heading == nil {
			if strings.Contains(f.text, `parent = "app"`) {
				blocks[i].text += first
			}
			continue
		}
		text, err := saved(t, files[heading[1]], f.text)
		if err != nil {
			t.Fatalf("%s: %v", f.place, err)
		}
		blocks[i].text, files[heading[1]] = text, text
	}
	return blocks
}

// saved returns what a file with this text holds after the reader has followed a block that names it.
func saved(t *testing.T, text, block string) (string, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file.toml")
	writeExample(t, file, text)
	cmd := exec.CommandContext(t.Context(), saveBlock)
	cmd.Stdin = strings.NewReader(strings.Replace(block, fileHeading.FindStringSubmatch(block)[1], file, 1))
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return string(read(t, file)), nil
}

func TestManual_FinishedLines_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	needProgram(t, "bash")
	const file = "a = 1\n[t]\na = 2\n[[r]]\nname = 'x'\na = 3\n[[r]]\na = 4\nname = 'y'\n"
	for lines, want := range map[string]string{
		"a = 0":                    strings.Replace(file, "a = 1", "a = 0", 1),
		"b = 0":                    "b = 0\n" + file,
		"[t]\na = 0\nb = 0":        strings.Replace(file, "a = 2", "b = 0\na = 0", 1),
		"[u]\na = 0":               file + "[u]\na = 0\n",
		"[[r]]\nname = 'y'\na = 0": strings.Replace(file, "a = 4", "a = 0", 1),
		"[[r]]\nname = 'z'\na = 0": "", // refused
		"a = [\n  0,\n]":           "",
	} {
		if got, err := saved(t, file, "# In node.toml\n"+lines+"\n"); got != want {
			t.Errorf("%q: got %q and %v, want %q", lines, got, err, want)
		}
	}
}

func checkExample(t *testing.T, example string, variables ...string) ([]byte, error) {
	t.Helper()
	name, err := completeExample(t, example)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(binary, "config", "check", "--config", name)
	cmd.Env = append(cleanEnvironment(), variables...)
	return cmd.CombinedOutput()
}

// completeExample returns the path of a configuration that has the example's settings, and what every node needs.
func completeExample(t *testing.T, example string) (string, error) {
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
	writeExample(t, name, string(text))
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
