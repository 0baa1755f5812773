package config

import (
	"errors"
	"strings"
	"testing"
)

// What a provider compares whole has nothing around it, and Google's own file is read.
func TestLoadConfig_SignInTexts(t *testing.T) {
	t.Parallel()
	const secret = "GOCSPX-example-client-secret"
	settings := func(text string) string { return minimal + "[oauth.google]\nclient_id = \"123.apps\"\n" + text + "\n" }
	for _, test := range []struct{ name, file, want string }{
		{"plain", secret + "\r\n", ""},
		{"a mark", "\ufeff" + secret, ""},
		{"Google's file", `{"web":{"client_id":"123.apps","client_secret":"` + secret + `","redirect_uris":["https://a.example"]}}`, ""},
		{"Google's file of an application", "{\n \"installed\": {\"client_secret\": \"" + secret + "\"}}", ""},
		{"flat JSON", `{"client_secret":"` + secret + `"}`, ""},
		{"JSON without a secret", `{"web":{"client_id":"123.apps"}}`, "JSON without a client_secret"},
		{"damaged JSON", `{"web":{"client_id"`, "damaged JSON"},
		{"quotes", `"` + secret + `"`, "quotes around the secret"},
		{"a name", "client_secret: " + secret, "copy the secret alone"},
		{"a variable", "GOOGLE_CLIENT_SECRET=" + secret, "copy the secret alone"},
		{"two lines", "client_secret\n" + secret, "want one line"},
		{"typographic quotes", "“" + secret + "”", "copy the secret alone"},
		{"UTF-16", "\xff\xfeG\x00O\x00", "UTF-16"},
		{"empty", "\n", "want one line"},
	} {
		cfg, err := Load(write(t, settings("client_secret_file = '"+write(t, test.file)+"'")), secretVariables())
		if test.want != "" {
			if err == nil || !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), secret) {
				t.Errorf("%s: got %v, want %s", test.name, err, test.want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", test.name, err)
			continue
		}
		if got, err := cfg.APIOAuth(); err != nil || got.Providers[0].ClientSecret != secret {
			t.Errorf("%s: got %+v, %v", test.name, got, err)
		}
	}
	for _, text := range []string{
		"oauth.redirect_uris = [\"https://app.example.com/signed-in \"]", "oauth.redirect_uris = [\"https://app.example.com/a b\"]",
		"oauth.redirect_uris = [\"https://app.example.com/\u200ba\"]", "oauth.redirect_uris = [\"https://app.example.com/“a”\"]",
		"oauth.google = { client_id = \" 123\", client_secret = \"s\" }", "oauth.google = { client_id = '\"123\"', client_secret = \"s\" }",
		"oauth.google = { client_id = \"1 23\", client_secret = \"s\" }", "oauth.google = { client_id = \"123\", client_secret = \"s \" }",
		"oauth.google = { client_id = \"123\", client_secret = \"s\", issuer = \"https://a.example/x \" }",
		"oauth.google = { client_id = \"123\", client_secret = \"s\", issuer = \"https://a.example/\u00a0x\" }",
		"oauth.google = { client_id = \"123\", client_secret = \"s\", scopes = [\"email\\u200b\"] }",
	} {
		_, err := Load(write(t, text+"\n"+minimal), secretVariables())
		var wrong *ConfigError
		if !errors.As(err, &wrong) || len(wrong.Mistakes) != 1 || wrong.Mistakes[0].Line != 1 {
			t.Errorf("%s: got %v, want one problem in line 1", text, err)
		}
	}
	// What is in force already stays so.
	base := Default()
	if _, err := base.WithKept(1, "[oauth]\nredirect_uris = [\"https://app.example.com/signed-in \"]"); err != nil {
		t.Errorf("kept settings: %v", err)
	}
	if _, err := base.WithSettings("s", "[oauth]\nredirect_uris = [\"https://app.example.com/signed-in \"]"); err == nil {
		t.Error("new settings are taken")
	}
}
