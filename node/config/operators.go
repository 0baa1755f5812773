package config

import (
	"fmt"
	"net"
	"runtime"

	"sluice/node/config/netname"
)

// RestrictsLocalOperators reports whether restrict_local_operators is in force. Only Linux tells who has opened a TCP connection.
func RestrictsLocalOperators(c *Config) bool {
	return c.RestrictLocalOperators && runtime.GOOS == "linux"
}

// operatorNotes warns if every user of the machine is an operator.
func (c Config) operatorNotes() []string {
	host, _, err := net.SplitHostPort(c.Admin.Listen)
	onLoopback := err == nil && (host == "" || netname.Loopback(host) || net.ParseIP(host).IsUnspecified())
	if !onLoopback || c.Admin.LocalRole != "operate" || c.Admin.ClientCA != "" || RestrictsLocalOperators(&c) {
		return nil
	}
	cure := "write restrict_local_operators = true at the top of the file"
	if runtime.GOOS != "linux" {
		cure = "set admin.listen to a Unix socket, because restrict_local_operators works only on Linux"
	}
	return []string{fmt.Sprintf("every user of this machine can take over any account at %s: %s", c.Admin.Listen, cure)}
}
