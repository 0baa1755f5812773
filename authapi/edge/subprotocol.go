package edge

import (
	"bytes"
	"strings"

	"sluice/authapi/credential"
	"sluice/authapi/replica"
	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file finds and removes the credential that a page sends among the subprotocols of a WebSocket.
//
// Start with [subprotocolCredential] and [WithoutCredential].

// SubprotocolHeader lists the subprotocols of a WebSocket.
const SubprotocolHeader = "Sec-Websocket-Protocol"

// A page cannot set a header when it opens a WebSocket, but it can offer subprotocols. One that begins with protocolCredential
// holds a credential. Browsers require the response to select an offered subprotocol, and it must not echo the credential.
const (
	protocolCredential = "sluice.token."
	// OwnSubprotocol is the subprotocol that a page offers next to its credential, for the response to select.
	OwnSubprotocol = "sluice"
)

// subprotocolCredential finds the credential among the subprotocols that a page offers, nil if there is none.
func subprotocolCredential(h *header.Request) (found []byte, bad *web.Problem) {
	for _, line := range h.Values(header.SecWebSocketProtocol) {
		for len(line) > 0 {
			var entry []byte
			entry, line = web.NextEntry(line)
			if !bytes.HasPrefix(entry, []byte(protocolCredential)) {
				continue
			}
			entry = entry[len(protocolCredential):]
			switch {
			case len(entry) == 0:
				return nil, credential.Invalid("the subprotocol " + protocolCredential + " contains no credential").Because(replica.WhyMalformed)
			case found != nil && !bytes.Equal(found, entry):
				return nil, web.TwoCredentials()
			}
			found = entry
		}
	}
	return found, nil
}

// OffersSubprotocol reports whether a page offers a subprotocol.
func OffersSubprotocol(h *header.Request, protocol string) bool {
	for _, line := range h.Values(header.SecWebSocketProtocol) {
		for len(line) > 0 {
			var entry []byte
			if entry, line = web.NextEntry(line); string(entry) == protocol {
				return true
			}
		}
	}
	return false
}

// WithoutCredential returns a list of subprotocols (Sec-WebSocket-Protocol) without the entries that hold a credential, "" if
// there is no other.
func WithoutCredential(protocols string) string {
	return withoutProtocols(protocols, func(entry string) bool { return strings.HasPrefix(entry, protocolCredential) })
}

// UpstreamSubprotocols is WithoutCredential for an upstream whose response the gateway completes: Own is not offered either.
func UpstreamSubprotocols(protocols string) string {
	return withoutProtocols(protocols, func(entry string) bool {
		return strings.HasPrefix(entry, protocolCredential) || entry == OwnSubprotocol
	})
}

func withoutProtocols(list string, unwanted func(entry string) bool) string {
	if !strings.Contains(list, OwnSubprotocol) {
		return list
	}
	var kept []string
	for entry := range strings.SplitSeq(list, ",") {
		if entry = strings.TrimSpace(entry); entry != "" && !unwanted(entry) {
			kept = append(kept, entry)
		}
	}
	return strings.Join(kept, ", ")
}
