package config

import (
	"net"
	"runtime"

	"sluice/node/base/finding"
	"sluice/node/base/netname"
)

// RestrictsLocalOperators reports whether restrict_local_operators is in force. Only Linux tells who has opened a TCP connection.
func RestrictsLocalOperators(c *Config) bool {
	return c.RestrictLocalOperators && runtime.GOOS == "linux"
}

// operatorFindings warns if every user of the machine is an operator.
func (c *Config) operatorFindings() []Finding {
	host, _, err := net.SplitHostPort(c.Admin.Listen)
	onLoopback := err == nil && (host == "" || netname.Loopback(host) || net.ParseIP(host).IsUnspecified())
	if !onLoopback || c.Admin.LocalRole != "operate" || c.Admin.ClientCA != "" || RestrictsLocalOperators(c) {
		return nil
	}
	cure := "write restrict_local_operators = true at the top of the file"
	if runtime.GOOS != "linux" {
		cure = "set admin.listen to a Unix socket, because restrict_local_operators works only on Linux"
	}
	return []Finding{finding.New("restrict_local_operators", "every user of this machine can take over any account at "+c.Admin.Listen, cure)}
}
