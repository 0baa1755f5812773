package config

import (
	"fmt"
	"strings"
	"testing"
)

const (
	mailServer    = "mail.url = \"smtp://127.0.0.1:25\"\nmail.from = \"a@example.com\"\n"
	mailPublicURL = "public_url = \"https://auth.example.com\"\n"
	mailRoute     = "routes = [{ path = \"/\", upstream = \"http://127.0.0.1:9000\", rules = [{ methods = [\"*\"], anonymous = true }] }]\n"
)

func TestMail_Link(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		mailPublicURL:                           "https://auth.example.com/console/",
		"public_url = \"http://[::1]:8080/\"\n": "http://[::1]:8080/console/",
		"public_url = \"http://a.test:8080\"\nconsole.host = \"c.test\"\n" + mailRoute:                                                     "http://c.test:8080/console/",
		"console.public = false\nmail.link = \"https://app.example.com/?page=account\"\n":                                                  "https://app.example.com/?page=account",
		mailPublicURL + "api_hosts = [\"auth.example.com\"]\n" + strings.Replace(mailRoute, "path", "host = \"app.example.com\", path", 1): "https://auth.example.com/console/",
	} {
		cfg, err := Load(write(t, minimal+mailServer+text), secretVariables())
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if api, err := cfg.API(&cfg); err != nil || api.Mail.Link != want {
			t.Errorf("%s: got %q and %v, want %q", text, api.Mail.Link, err, want)
		}
	}
}

func TestMail_Problems(t *testing.T) {
	t.Parallel()
	withUser := mailPublicURL + strings.Replace(mailServer, "//", "//robot@example.com@", 1)
	passwordFile := func(text string) string { return fmt.Sprintf("mail.password_file = %q\n", write(t, text)) }
	for _, c := range []struct{ text, want string }{
		{mailServer, "mail.link: is missing: the links in mails lead to the console, but its address is unknown: set public_url"},
		{mailServer + mailPublicURL + "console.public = false\n", "set console.public = true"},
		{mailServer + mailPublicURL + "api_hosts = [\"localhost\"]\n", "add that host to api_hosts"},
		{mailServer + mailPublicURL + mailRoute, "console.host"},
		{mailServer + "public_url = \"http://%\"\n", "public_url: want"},
		{mailServer + "mail.link = \"https://app.example.com/#/account\"\n", "mail.link: must have no fragment"},
		{mailServer + "mail.link = \"app.example.com\"\n", "mail.link: want an http or https URL"},
		{mailServer + "mail.link = \"https://app.example.com/my page\"\n", "mail.link: must be in ASCII without spaces"},
		{mailPublicURL + "mail.from = \"a@example.com\"\n", "mail.url: is missing"},
		{mailPublicURL + "mail.url = \"smtp://a.test\"\n", "mail.from: want one address"},
		{mailPublicURL + strings.Replace(mailServer, "//", "//robot:hunter2@", 1), "mail.url: must not contain the password"},
		{mailPublicURL + mailServer + passwordFile("hunter2"), "mail.url: has no user"},
		{mailPublicURL + mailServer + "mail.ca_file = \"nowhere\"\n", "mail.ca_file: "},
		{mailPublicURL + mailServer + "mail.client_limit = 0\n", "mail.client_limit: want 1 to"},
		{withUser, "mail.password_file: is missing"},
		{withUser + passwordFile("robot\nhunter2\n"), "mail.password_file: want one line"},
		{withUser + passwordFile("\n"), "mail.password_file: want one line"},
	} {
		_, err := Load(write(t, minimal+c.text), secretVariables())
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q and no password", c.text, err, c.want)
		}
	}
	if _, err := Load(write(t, minimal+mailServer), append(secretVariables(), "SLUICE_MAIL__URL=")); err != nil {
		t.Errorf("an empty variable did not turn mail off: %v", err)
	}
}

func TestMail_Credentials(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ user, password, note string }{
		{"hunter2", "hunter2", "SMTP token"},
		{"hunter2%40a", "hunter2@a", "SMTP token"},
		{"a@hunter2/#|", "pass word", ""},
		{"hunter2", "pass\u00a0word", "U+00A0"},
		{"hunter2", "password\u200b", "U+200B"},
		{"(set)", "password", "has the mask"},
	} {
		text := strings.Replace(mailServer, "//", "//"+c.user+"@", 1) + fmt.Sprintf("mail.password_file = %q\n", write(t, c.password))
		cfg, err := Load(write(t, minimal+mailPublicURL+text), secretVariables())
		if err != nil {
			t.Fatal(err)
		}
		notes := strings.Join(cfg.Notes(), "\n")
		if !strings.Contains(notes, c.note) {
			t.Errorf("%+v: got the notes %q, want %q", c, notes, c.note)
		}
		if got := cfg.Mail.findings(); c.note == "" && got != nil {
			t.Errorf("%+v: got the notes %q, want none", c, got)
		}
		var shown strings.Builder
		if err := cfg.Show(&shown); err != nil {
			t.Fatal(err)
		}
		if got := shown.String() + notes; strings.Contains(got, "hunter2") || !strings.Contains(got, "smtp://(set)@127.0.0.1:25") {
			t.Errorf("%+v: got %s, want the URL without its user", c, got)
		}
	}
}

// New routes must not take the page away that links lead to. Routes that are already in force must not stop a node.
func TestMail_LiveRoutes(t *testing.T) {
	t.Parallel()
	cfg, err := Load(write(t, minimal+mailServer+mailPublicURL), secretVariables())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cfg.WithSettings("settings.toml", mailRoute); err == nil || !strings.Contains(err.Error(), "console.host") {
		t.Errorf("new settings: got %v", err)
	}
	live, err := cfg.WithKept(1, mailRoute)
	if err != nil || !strings.Contains(live.Config.MailLinkProblem(), "console.host") {
		t.Errorf("stored settings: got %v and %q", err, live.Config.MailLinkProblem())
	}
}
