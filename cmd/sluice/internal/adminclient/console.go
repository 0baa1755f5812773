package adminclient

import (
	"cmp"
	"context"
	"net/url"
	"strings"
	"time"

	"sluice/cmd/sluice/internal/shell"
	"sluice/node/adminapi"
)

// ConsoleLink signs a browser in to the operators' console once.
type ConsoleLink struct {
	URL       string    `json:"url"`
	ExpiresAt time.Time `json:"expires_at"`
}

// NewConsoleLink asks the listener for a link. browserURL is where the browser reaches the listener, or "" for the address that
// this program calls. With asLocal the call has no token, so the link gets the role of local callers.
func (f *Flags) NewConsoleLink(ctx context.Context, env shell.Env, browserURL string, asLocal bool) (ConsoleLink, error) {
	base := strings.TrimSuffix(browserURL, "/")
	if u, err := url.Parse(base); browserURL != "" && (err != nil || base != "http://"+u.Host && base != "https://"+u.Host) {
		return ConsoleLink{}, shell.Usagef("--url: want http:// or https:// and a host, without a path, not %q", browserURL)
	}
	client, ctx, cancel, err := f.Begin(ctx, env, 10*time.Second)
	if err != nil {
		return ConsoleLink{}, err
	}
	defer cancel()
	if base == "" && strings.HasPrefix(client.Name, "unix:") {
		return ConsoleLink{}, shell.Usagef("a browser cannot open %s: forward a port to it (ssh -L), and name that port with --url", client.Name)
	}
	if asLocal {
		client.Token = ""
	}
	link, err := Call(ctx, client, adminapi.NewConsoleLink, struct{}{})
	return ConsoleLink{URL: cmp.Or(base, client.Base) + link.Path, ExpiresAt: link.ExpiresAt}, err
}
