package proxies

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// This file builds a site from the shipped files and some lines of its own, and runs it. sites_lines_test.go has the lines.

// nginxDirectory is where the shipped files let nginx write.
const nginxDirectory = "/tmp/sluice-nginx"

// siteRoutes require a credential everywhere except below /open, and the scope triggers:write below /admin.
const siteRoutes = `SLUICE_ROUTES=[
	{ name = "all", path = "/", rules = [{ methods = ["*"] }] },
	{ name = "admin", path = "/admin", rules = [{ methods = ["*"], scopes = ["triggers:write"] }] },
	{ name = "open", path = "/open", rules = [{ methods = ["*"], anonymous = true }] }]`

// startSiteCluster starts nodes with siteRoutes, and an application.
func startSiteCluster(t *testing.T, nodes int) *harness.Protected {
	t.Helper()
	// All sites fetch their metadata from one address.
	variables := append(slices.Clone(protectedRoutes), siteRoutes, "SLUICE_LIMITS__POLICIES=[]", "SLUICE_LIMITS__DOCUMENTS__LIMIT=10000000")
	return harness.Protect(t, harness.StartCluster(t, harness.Options{Nodes: nodes, Variables: variables}))
}

// filesOf090 returns the files of 0.9.0, which some sites turn into permission for strangers.
func filesOf090(t *testing.T) harness.ShippedFiles {
	t.Helper()
	return harness.ShippedFiles(harness.FilesOf(t, "1ad7dedb", "deploy/forward-auth", "docs/protect/proxies.md"))
}

// filesOf0100 returns the files of 0.10.0, which turn off some guards of a site.
func filesOf0100(t *testing.T) harness.ShippedFiles {
	t.Helper()
	return harness.ShippedFiles(harness.FilesOf(t, "44c983a3", "deploy/forward-auth", "docs/protect/proxies.md"))
}

// shippedPath returns the absolute path of a file in deploy/forward-auth.
func shippedPath(t *testing.T, f harness.ShippedFiles, name string) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(string(f), "deploy/forward-auth", name))
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// sitePlace is where a site has its own lines.
type sitePlace string

const (
	inHTTP        sitePlace = "in http"
	aboveSluice   sitePlace = "above Sluice's lines" // the guide forbids that for some lines
	belowSluice   sitePlace = "below Sluice's lines"
	atTheEnd      sitePlace = "at the end"
	aboveLocation sitePlace = "above the location's include"
	belowLocation sitePlace = "below the location's include"
	inCheckRoute  sitePlace = "in Sluice's route"
	inOwnBlock    sitePlace = "in the block for own lines"
)

// siteProxy is a shipped way to protect a site.
type siteProxy struct {
	name, program string
	file          string               // that gets the site's lines; "" for the guide's nginx site
	beside        []string             // the other files; the program starts with the first if main is set
	main          bool                 // see beside
	places        map[sitePlace]string // the lines follow the first match of this expression
	command       func(program string) func(dir, config string) *exec.Cmd
}

var (
	nginxSite = &siteProxy{name: "nginx site", program: "nginx", command: harness.NginxCommand, places: map[sitePlace]string{
		inHTTP: `http \{\n`, aboveSluice: `listen .*\n`, belowSluice: `include .*nginx-server.conf.*\n`, atTheEnd: `proxy_pass .*\n *\}\n`,
		aboveLocation: `location / \{\n`, belowLocation: `proxy_pass .*\n`,
	}}
	nginxWhole = &siteProxy{name: "nginx.conf", program: "nginx", file: "nginx.conf", command: harness.NginxCommand, places: map[sitePlace]string{
		inHTTP: `http \{\n`, belowSluice: `client_max_body_size 2m;\n`, atTheEnd: `proxy_pass http://app;.*\n *\}\n`,
	}}
	caddySite = &siteProxy{name: "Caddy", program: "caddy", file: "Caddyfile", command: harness.CaddyCommand, places: map[sitePlace]string{
		aboveSluice: `bind 127.0.0.1\n`, belowSluice: `(?s).*\timport sluice [^\n]*\n|\tvars sluice_admitted yes.*?\n\t\}\n`, inCheckRoute: `\tvars sluice_admitted yes\n`,
		atTheEnd: `(?s)\n\treverse_proxy 127.0.0.1:9000.*?\n\t\}\n`, inOwnBlock: `# Your own lines go here.*\n`,
	}}
	haproxySite = &siteProxy{
		name: "HAProxy", program: "haproxy", file: "haproxy.cfg", beside: []string{"haproxy.lua"}, command: commandInDirectory("-db", "-f"),
		places: map[sitePlace]string{aboveSluice: `bind 127.0.0.1:8000\n`, belowSluice: `set-header RateLimit %.*\n`, atTheEnd: `use_backend sluice(_checks)? if metadata.*\n`},
	}
	traefikSite = &siteProxy{
		name: "Traefik", program: "traefik", file: "traefik/dynamic.yml", beside: []string{"traefik/traefik.yml"}, main: true,
		command: commandInDirectory("--configFile"), places: map[sitePlace]string{belowSluice: `  routers:\n`},
	}
)

// commandInDirectory runs a program beside its files. The path of its configuration follows args.
func commandInDirectory(args ...string) func(program string) func(dir, config string) *exec.Cmd {
	return func(program string) func(dir, config string) *exec.Cmd {
		return func(dir, config string) *exec.Cmd {
			cmd := exec.Command(program, append(slices.Clone(args), config)...)
			cmd.Dir = dir
			return cmd
		}
	}
}

// site is a proxy with the shipped files, and with one kind of lines in one place. Without lines, it is the shipped site.
type site struct {
	proxy *siteProxy
	files harness.ShippedFiles
	lines siteLines
	place sitePlace
	// writtenFor has the text that the user has copied, if that is older than the files which it includes.
	writtenFor harness.ShippedFiles
	// edit changes the finished text, unless it is nil.
	edit func(text string) string
	// replace has pairs of old and new texts, for all files.
	replace []string
}

func (s site) String() string {
	return s.proxy.name + ", " + s.lines.name + ", " + string(s.place)
}

// text returns the configuration that has the site's lines. root is its directory of static files.
func (s site) text(t *testing.T, root string, nodes int) string {
	t.Helper()
	copied := s.files
	if s.writtenFor != "" {
		copied = s.writtenFor
	}
	var text string
	if s.proxy == nginxSite {
		text = harness.AroundSite(nginxDirectory, copied.GuideSite(t))
		if nodes > 1 {
			text = harness.ForThreeNodes(text)
		}
	} else {
		text = string(harness.ReadFile(t, shippedPath(t, copied, s.proxy.file)))
	}
	insert := func(place sitePlace, lines string) {
		if lines == "" {
			return
		}
		at := regexp.MustCompile(s.proxy.places[place]).FindStringIndex(text)
		if at == nil || at[1] == 0 {
			t.Fatalf("%v: found no place %q", s, place)
		}
		text = text[:at[1]] + lines + "\n" + text[at[1]:]
	}
	// The later places come first, so that no expression matches the site's own lines.
	text = strings.NewReplacer(s.lines.replace...).Replace(text) + s.lines.after
	insert(atTheEnd, s.lines.locations)
	insert(s.place, s.lines.text)
	if s.proxy.program == "nginx" {
		insert(inHTTP, "root ROOT; "+s.lines.http)
	}
	if s.edit != nil {
		text = s.edit(text)
	}
	text = strings.NewReplacer("INCLUDE", "include nginx-location.conf;", "APP", "127.0.0.1:9000", "ROOT", root).Replace(text)
	return regexp.MustCompile(`include \S*nginx-(server|location).conf;`).ReplaceAllString(text, `include "`+shippedPath(t, s.files, "nginx-$1.conf")+`";`)
}

// start runs the site in front of p's application until the end of the test, and returns its URL. p has one node or three.
func (s site) start(t *testing.T, p *harness.Protected) string {
	t.Helper()
	url := s.listen(t, p)
	if s.proxy == traefikSite { // it listens before it has read its routers
		p.Started(t, s.proxy.name, url)
	}
	return url
}

// listen is start, but waits only until the proxy accepts connections.
func (s site) listen(t *testing.T, p *harness.Protected) string {
	t.Helper()
	program, root := harness.NeedProgram(t, s.proxy.program), t.TempDir()
	for _, name := range []string{"index.html", "index.php", "error.html", "maintenance.html", "admin/real.txt"} {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(root, "passwords"), []byte(siteUser+":{PLAIN}"+sitePassword), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.ProxyConfig{
		Example: "site.conf", Texts: map[string]string{}, Nodes: slices.Repeat(p.Cluster.URLs, 3)[:3],
		Replace: append([]string{"127.0.0.1:9000", p.App.Address}, s.replace...), Ports: []string{"127.0.0.1:8001"},
	}
	if s.proxy.file != "" {
		c.Example = s.proxy.file
	}
	c.Texts[c.Example] = s.text(t, root, len(p.Cluster.URLs))
	c.Beside = slices.Clone(s.proxy.beside)
	for _, name := range c.Beside {
		c.Texts[name] = string(harness.ReadFile(t, shippedPath(t, s.files, name)))
	}
	if s.proxy.main {
		c.Example, c.Beside[0] = c.Beside[0], c.Example
	}
	url := harness.RunProxy(t, c, s.proxy.command(program))
	harness.WaitListening(t, url)
	return url
}
