package edge

import (
	"math/rand/v2"

	"sluice/authapi/web"
)

// requestID is the id of a request. It lies in a fixed buffer, so that a check does not allocate for it.
type requestID struct {
	buffer [web.RequestIDMax]byte
	length int
}

// bytes returns the id. The slice is valid until the id changes.
func (id *requestID) bytes() []byte { return id.buffer[:id.length] }

// CopyID returns the request's id, also if RequestID is empty. It allocates.
func (c *Call) CopyID() string { return string(c.id.bytes()) }

// generate makes an id of 120 random bits, which need not be secret.
func (id *requestID) generate() {
	id.length = 24
	for i := 0; i < id.length; i += 12 {
		bits := rand.Uint64()
		for j := range 12 {
			id.buffer[i+j] = web.Crockford[bits&31]
			bits >>= 5
		}
	}
}

// takeFromProxy takes a trusted proxy's X-Request-Id if it is valid, so that one id follows a request through all logs.
func (id *requestID) takeFromProxy(sent []byte) {
	if len(sent) > 0 && len(sent) <= web.RequestIDMax && web.IsToken(sent) {
		id.length = copy(id.buffer[:], sent)
	}
}
