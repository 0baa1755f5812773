package edge

import (
	"sluice/authapi/credential"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web/header"
)

// recordForProbe keeps a record apart if the request is one of `sluice probe`, or a check about one. The entry must be filled.
//
// It runs before the response is written, also if the response is a stream. So the record is there when the probe asks for it.
func (c *Call) recordForProbe() {
	if c.record.unreadable || c.to.kind == kindOnBehalf {
		return
	}
	// The headers count in every dialect and from every peer, because the probe also looks for descriptions that are ignored.
	own := c.HTTP.Request.Header.RequestURI()
	targets := [...][]byte{own, c.Header.Get(header.XForwardedURI), c.Header.Get(header.XOriginalURL), c.Header.Get(header.XOriginalURI)}
	if c.described.asked != nil {
		targets[0] = []byte(c.described.asked.Path)
	}
	record := func() requestlog.ProbeRecord {
		forwardAuth := c.described.asked != nil || isForwardAuth(own)
		r := requestlog.NewProbeRecord(c.record.entry, forwardAuth, c.edge.cfg.Acceptor.UntrustedProxy(c.HTTP, c.Header, &c.Client))
		r.Client = c.Client.Addr.String()
		if c.Client.Trusted {
			r.TrustedProxy = c.edge.cfg.Acceptor.Direct(c.HTTP).Addr.String()
		}
		if forwardAuth && !c.described.Given {
			r.Path = "" // the entry has the path of the check itself
		}
		return r
	}
	for _, target := range targets {
		if c.edge.records.Probes.Keep(target, record) {
			return
		}
	}
	// Programs call the plain check with their credentials all the time. Such a call must not take the probes' lock.
	plainCall := c.to.need.Bad == nil && c.Principal.Method != credential.MethodAnonymous
	if c.to.kind == KindCheck && !c.described.Given && !plainCall {
		c.edge.records.Probes.KeepUnmarked(record())
	}
}
