package manual

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestManual_Settings_Long gives each block of toml to `sluice config check`.
func TestManual_Settings_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, page := range readManual(t) {
		for _, f := range page.SettingsFiles(t) {
			if out, err := checkExample(t, f.Text); err != nil {
				t.Errorf("%s: %v\n%s", f.Place, err, out)
			}
		}
	}
	if out, err := checkExample(t, "peer.lisen = ':1'"); err == nil || !strings.Contains(string(out), "lisen") {
		t.Errorf("a misspelled setting: got %v, %s", err, out)
	}
}

// TestManual_NoWayAroundAGuard_Long loads each block of toml. Only the example of two sites needs bypasses.
func TestManual_NoWayAroundAGuard_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const finding = "reaches your application"
	bypasses := regexp.MustCompile(`(?m)^bypasses = \[".*\n`)
	var needing []string
	for _, page := range readManual(t) {
		for _, f := range page.SettingsFiles(t) {
			if out, err := checkExample(t, f.Text); err != nil || strings.Contains(string(out), finding) {
				t.Errorf("%s: %v\n%s", f.Place, err, out)
			}
			if !bypasses.MatchString(f.Text) {
				continue
			}
			needing = append(needing, f.Place)
			if out, _ := checkExample(t, bypasses.ReplaceAllString(f.Text, "")); !strings.Contains(string(out), finding) {
				t.Errorf("%s does not need its bypasses:\n%s", f.Place, out)
			}
		}
	}
	if len(needing) != 1 {
		t.Errorf("the examples with bypasses are %q, want one", needing)
	}
}

func TestManual_FinishedLines_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	harness.NeedProgram(t, "bash")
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
		if got, err := harness.Saved(t, file, "# In node.toml\n"+lines+"\n"); got != want {
			t.Errorf("%q: got %q and %v, want %q", lines, got, err, want)
		}
	}
}

func checkExample(t *testing.T, example string, variables ...string) ([]byte, error) {
	t.Helper()
	name, err := harness.CompleteExample(t, example)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(harness.Binary(), "config", "check", "--config", name)
	cmd.Env = append(harness.CleanEnvironment(), variables...)
	return cmd.CombinedOutput()
}
