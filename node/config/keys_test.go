package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/node/secret"
)

func TestConfig_PreviousKeys(t *testing.T) {
	t.Parallel()
	one, two := secret.New(), secret.New()
	file := filepath.Join(t.TempDir(), "previous")
	if err := os.WriteFile(file, []byte(one+"\n\n"+two+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := Load(write(t, minimal+"secrets.previous_key_file = \""+file+"\"\n"), secretVariables())
	if err != nil {
		t.Fatal(err)
	}
	if keys, err := cfg.Secrets.ReadKeys(); err != nil || len(keys) != 3 || string(keys[1]) == string(keys[2]) {
		t.Errorf("%d keys, %v", len(keys), err)
	}
	// What the steps of a rotation leave on the way: the present key in both places, and no previous one at the end.
	for name, text := range map[string]string{"empty": "", "blank": "\n \n\t\n"} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, err := Load(write(t, minimal+"secrets.previous_key_file = \""+file+"\"\n"), secretVariables())
		if keys, problem := cfg.Secrets.ReadKeys(); err != nil || problem != nil || len(keys) != 1 {
			t.Errorf("%s file: %d keys, %v, %v", name, len(keys), err, problem)
		}
		cfg, err = Load(write(t, minimal), append(secretVariables(), "SLUICE_SECRETS__PREVIOUS_KEY="+text))
		if keys, problem := cfg.Secrets.ReadKeys(); err != nil || problem != nil || len(keys) != 1 {
			t.Errorf("%s variable: %d keys, %v, %v", name, len(keys), err, problem)
		}
	}
	if _, err := Load(write(t, minimal), append(secretVariables(), "SLUICE_SECRETS__PREVIOUS_KEY="+string(cfg.Secrets.Key))); err != nil {
		t.Errorf("the present key as a previous one: %v", err)
	}
	var shared string
	variables := secretVariables()
	for _, variable := range variables {
		if value, ok := strings.CutPrefix(variable, "SLUICE_SECRETS__CLUSTER="); ok {
			shared = value
		}
	}
	if shared == "" {
		t.Fatal("no cluster secret")
	}
	for _, test := range []struct{ text, want string }{
		{"secrets.previous_key = \"short\"\n", "secrets.previous_key: secrets.previous_key: weak secret"},
		{"secrets.previous_key = \"" + one + "\"\nsecrets.previous_key_file = \"" + file + "\"\n", "is set together with"},
		{"secrets.previous_key = \"" + shared + "\"\n", "holds the cluster's secret"},
		{"secrets.previous_cluster = \"short\"\n", "secrets.previous_cluster: secrets.previous_cluster: weak secret"},
		{"secrets.previous_cluster = \"" + one + "\"\nsecrets.previous_cluster_file = \"" + file + "\"\n", "is set together with"},
		{"secrets.previous_cluster = \"" + one + "\"\nsecrets.previous_key = \"" + one + "\"\n", "holds a key for secrets at rest"},
		{"secrets.previous_cluster = \"" + one + "\"\nadmin.token = \"" + one + "\"\n", "is the same secret as one of [secrets]"},
		{"secrets.previous_key_file = \"" + file + ".not\"\n", "read secrets.previous_key_file"},
		{"secrets.previous_key = \"" + strings.Repeat(one+"\\n", 9) + "\"\n", "may have 8"},
	} {
		_, err := Load(write(t, minimal+test.text), variables)
		if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), one) {
			t.Errorf("got %v, want %s", err, test.want)
		}
	}
}
