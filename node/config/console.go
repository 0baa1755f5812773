package config

import (
	"fmt"

	"sluice/authapi"
	"sluice/node/base/logging"
	"sluice/node/base/netname"
	"sluice/node/config/routes"
)

// ConsoleConfig says where users get the console. Operators always get it on their own listener.
type ConsoleConfig struct {
	Public bool   `toml:"public"`
	Host   string `toml:"host"`
}

var defaultConsole = ConsoleConfig{Public: true}

func (c ConsoleConfig) api() authapi.ConsoleConfig {
	return authapi.ConsoleConfig{Off: !c.Public, Host: c.Host}
}

func (v *validator) console() {
	host := v.c.Console.Host
	if host == "" {
		return
	}
	if !netname.IsHost(host) {
		v.fail("console.host", "want a host name in lower case without a port, not %s%s", logging.Quote(host), netname.Spelling(host))
	}
	for i, r := range v.c.Routes {
		if r.Host == host {
			v.fail(fmt.Sprintf("routes[%d].host", i), "is also %s: the console needs a host name of its own", v.also("console.host"))
		}
	}
}

// consoleFindings says where the routes turn the console off.
func (c *Config) consoleFindings() []Finding {
	if c.Cluster == "dev" {
		return nil // the upstream of `sluice dev` serves no pages, which its configuration does not say
	}
	return routes.ConsoleFindings(c.Routes, c.APIHosts, c.Console.api())
}
