package conn

import (
	"net"
	"time"
)

// The HTTP library reads the first 8 KiB of a body before it calls the handler. A forward-auth check never reads a body, and
// many proxies send it the length of their client's body without the body: the library would wait for it until the read
// timeout. So a check's connection gives the library what has arrived with the header, and no more: its next read ends with
// ErrBodyTooLarge, which the library takes for "leave the rest to the handler". The connection is of no use afterwards and
// closes.
//
// fasthttp's HeaderReceived has no access to the connection, so it signals this by a special read deadline. Treating such
// checks like "Expect: 100-continue" would close the connection after every check that has a body.

// UnaskedBody is the read timeout by which HeaderReceived marks a body that will not be read.
const UnaskedBody = 200 * 365 * 24 * time.Hour

// beyondDeadlines is a time that no other deadline reaches, in Unix seconds: the year 2200.
const beyondDeadlines = 7_258_118_400

// What conn.unasked says of the body that the library reads.
const (
	bodyAsked   = 0
	bodyUnasked = 1 // a read from here on ends at once
	bodyLeft    = 2 // a read has ended so: a part of the body is missing
)

// LeavesBody reports whether a part of the request's body was left unread. The connection must then close, because the start of
// the next request is unknown.
func LeavesBody(raw net.Conn) bool {
	own := acceptedOf(raw)
	return own != nil && own.unasked.Swap(bodyAsked) == bodyLeft
}
