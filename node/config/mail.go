package config

import (
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"sluice/authapi/apiconfig"
	"sluice/authapi/web/console"
	"sluice/node/base/finding"
	"sluice/node/base/netname"
	"sluice/node/base/tomlfile"
	"sluice/node/config/routes"
	"sluice/node/secret"
	"sluice/raftfsm/base/textfile"
)

// MailConfig says how the node sends mail to users.
type MailConfig struct {
	URL          string `toml:"url"` // of the SMTP server; "": no mail is sent
	PasswordFile string `toml:"password_file"`
	CAFile       string `toml:"ca_file"` // PEM; authorities of the server's certificate; "": the system's
	From         string `toml:"from"`
	Link         string `toml:"link"` // the page that links lead to; "": the console
	// ClientLimit is how many mails one client address may cause in an hour. A Go program may leave it at 0, which means 30.
	ClientLimit int64 `toml:"client_limit"`
}

var defaultMail = MailConfig{ClientLimit: 100}

// shownURL returns URL without its user. Postmark's user is a token that can also read the sent mail.
func (c MailConfig) shownURL() string {
	return apiconfig.Mail{URL: c.URL}.MaskedURL(tomlfile.Secret(c.URL).String())
}

// findings returns the warnings about credentials that may work nevertheless.
func (c MailConfig) findings() (found []Finding) {
	password, _ := c.readPassword() // the validator reports both errors
	api := apiconfig.Mail{URL: c.URL, Password: password}
	user, _ := api.User()
	if user == "" {
		return nil
	}
	if c.URL == c.shownURL() {
		found = append(found, finding.New("mail.url", "mail.url has the mask that `sluice config show` prints in place of the user", "write the user there"))
	}
	if subtle.ConstantTimeCompare([]byte(user), []byte(password)) == 1 {
		found = append(found, finding.New("mail.url", "the user in mail.url is also the password, so whoever reads the configuration has it",
			"at Postmark, create an SMTP token, and use its access key as the user and its secret key as the password"))
	}
	if problem := api.PasswordProblem(); problem != "" {
		found = append(found, finding.New("mail.password_file", "the password in mail.password_file "+problem, ""))
	}
	return found
}

// apiMail translates [mail]. It reads the files.
func (c *Config) apiMail() (m apiconfig.Mail, err error) {
	m = apiconfig.Mail{URL: c.Mail.URL, From: c.Mail.From, Link: c.Mail.Link, ClientLimit: c.Mail.ClientLimit}
	if m.Link == "" {
		m.Link = c.consoleURL()
	}
	if m.Password, err = c.Mail.readPassword(); err != nil {
		return m, fmt.Errorf("mail.password_file: %w", err)
	}
	if c.Mail.CAFile != "" {
		m.RootCAs, err = secret.LoadPool(c.Mail.CAFile)
	}
	return m, err
}

// readPassword reads PasswordFile. Spaces inside the password stay, because some providers' passwords have them.
func (c MailConfig) readPassword() (string, error) {
	if c.PasswordFile == "" {
		return "", nil
	}
	text, err := textfile.ReadFile(c.PasswordFile)
	if err != nil {
		return "", err
	}
	password := strings.TrimSpace(string(text))
	if password == "" || strings.ContainsFunc(password, unicode.IsControl) {
		return "", errors.New("want one line with the password alone")
	}
	return password, nil
}

// consoleURL returns the address of the users' console, or "" without a valid public_url. console.host is another name of the same
// listener, so it has the scheme and the port of public_url.
func (c *Config) consoleURL() string {
	u, err := url.Parse(c.PublicURL)
	if err != nil || u.Host == "" {
		return ""
	}
	switch host, port := c.Console.Host, u.Port(); {
	case host != "" && port != "":
		u.Host = net.JoinHostPort(host, port)
	case host != "":
		u.Host = host
	}
	return u.Scheme + "://" + u.Host + console.Path
}

// MailLinkProblem says why the links in mails lead to no page, and what to do. It returns "" if they do, or if no mail is sent.
func (c *Config) MailLinkProblem() string {
	if c.Mail.URL == "" || c.Mail.Link != "" {
		return ""
	}
	why := c.whyNoConsole()
	if why == "" {
		return ""
	}
	return "the links in mails lead to the console, but " + why + ", or set mail.link to your own page"
}

func (c *Config) whyNoConsole() string {
	address, _ := url.Parse(c.consoleURL())
	host := netname.HTTPHost(netname.NormalHost(address.Hostname()))
	listed := slices.Contains(netname.HTTPHosts(c.APIHosts), host)
	switch {
	case !c.Console.Public:
		return "it is turned off: set console.public = true"
	case address.Host == "":
		return "its address is unknown: set public_url"
	case c.Console.Host != "":
		return ""
	case len(c.APIHosts) > 0 && !listed:
		return "it is not served on the host of public_url: add that host to api_hosts"
	case c.Cluster != "dev" && routes.HidesConsole(c.Routes, host, listed): // see consoleNotes
		return "a gateway route turns it off: give it its own host name in console.host"
	}
	return ""
}

func (v *validator) mail() {
	m := v.c.Mail
	if m.ClientLimit != 0 || v.c.Sets("mail.client_limit") {
		v.count("mail.client_limit", m.ClientLimit, 1, 1e9)
	}
	if m.URL == "" {
		if m != (MailConfig{ClientLimit: m.ClientLimit}) && !v.c.Sets("mail.url") { // an empty variable turns mail off
			v.fail("mail.url", `is missing: name the mail server, as in "smtp://user@host:587"`)
		}
		return
	}
	api := apiconfig.Mail{URL: m.URL, From: m.From}
	switch user, err := api.User(); {
	case err != nil:
		v.fail("mail.url", "%v", err)
	case user != "" && m.PasswordFile == "":
		v.fail("mail.password_file", "is missing: %s has a user", v.also("mail.url"))
	case user == "" && m.PasswordFile != "":
		v.fail("mail.url", `has no user, but %s is set: write "smtp://user@host:587"`, v.also("mail.password_file"))
	}
	if _, err := m.readPassword(); err != nil {
		v.fail("mail.password_file", "%v", err)
	}
	if m.CAFile != "" {
		if _, err := secret.LoadPool(m.CAFile); err != nil {
			v.fail("mail.ca_file", "%v", err)
		}
	}
	if err := api.CheckFrom(); err != nil {
		v.fail("mail.from", "%v", err)
	}
	v.mailLink()
}

// mailLink also checks new live settings, because their routes can turn the console off.
func (v *validator) mailLink() {
	if problem := v.c.MailLinkProblem(); problem != "" {
		v.fail("mail.link", "is missing: %s", problem)
	}
	link := v.c.Mail.Link
	if link == "" {
		return
	}
	page, _, _ := strings.Cut(link, "?")
	switch problem := netname.URLProblem(page, false); {
	case strings.Contains(link, "#"):
		v.fail("mail.link", "must have no fragment, because Sluice adds #kind=…&code=…")
	case problem != "":
		v.fail("mail.link", "%s", problem)
	case !textfile.IsASCII(link) || strings.ContainsFunc(link, unicode.IsSpace):
		v.fail("mail.link", "must be in ASCII without spaces, or mail programs cut it: percent-encode the other characters")
	}
}
