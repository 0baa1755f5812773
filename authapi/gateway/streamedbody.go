package gateway

import (
	"bytes"
	"errors"
	"io"
)

// streamedBody is the body of a response, read from the connection.
type streamedBody struct {
	c       *upstreamConn // nil after the end
	last    bool          // as response.last
	left    int64         // bytes still to read; -1 if that is unknown
	chunks  io.Reader     // nil unless the body is chunked
	trailer fields        // complete after the end
	err     error         // of the connection, if await has found one
}

// await implements awaiter. It leaves errors to Read.
func (b *streamedBody) await() int {
	if b.chunks != nil {
		// An empty read takes the framing before the next bytes. The reader repeats its errors.
		if _, err := b.chunks.Read(nil); err != nil {
			return 0
		}
	}
	// A connection reports a reset only once, and then looks properly closed.
	if _, err := b.c.in.Peek(1); !errors.Is(err, io.EOF) {
		b.err = err
	}
	return b.c.in.Buffered()
}

// Read implements io.Reader. At the end of the body, the connection becomes free for another request.
func (b *streamedBody) Read(p []byte) (int, error) {
	if b.c == nil {
		return 0, io.EOF
	}
	n, err := b.read(p)
	if errors.Is(err, io.EOF) {
		if b.c.responseEnded(b.last) {
			go b.c.readResponses()
		}
		b.c = nil
	}
	return n, err
}

// read returns io.EOF only at the proper end of the body.
func (b *streamedBody) read(p []byte) (n int, err error) {
	switch {
	case b.err != nil:
		return 0, b.err
	case b.chunks != nil:
		if n, err = b.readChunks(p); errors.Is(err, io.EOF) {
			b.c.left = maxResponseHeader
			if err := b.trailer.read(b.c.in); err != nil {
				return n, err
			}
		}
		return n, err
	case b.left < 0:
		return b.c.in.Read(p)
	}
	n, err = b.c.in.Read(p[:min(int64(len(p)), b.left)])
	switch b.left -= int64(n); {
	case b.left == 0:
		err = io.EOF
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

// readChunks waits only for its first byte. net/http's reader would wait for the rest of a chunk, and meanwhile hold back the complete
// events before it. So it is asked only for bytes that have arrived, and that come before the next CRLF, which may end the chunk.
func (b *streamedBody) readChunks(p []byte) (n int, err error) {
	const crlf = "\r\n"
	in := b.c.in
	b.await()
	for err = b.err; err == nil && n < len(p); {
		arrived, _ := in.Peek(in.Buffered()) // cannot fail
		data, _, _ := bytes.Cut(arrived, []byte(crlf))
		var more int
		more, err = b.chunks.Read(p[n:min(n+max(len(data), 1), len(p))])
		n += more
		awaitsChunkSize := len(arrived)-in.Buffered() == more+len(crlf)
		if awaitsChunkSize || in.Buffered() < len(crlf) {
			break
		}
	}
	return n, err
}

// Close implements io.Closer. It closes the connection, unless the body was read to its end.
func (b *streamedBody) Close() error {
	if b.c != nil {
		b.c.close()
	}
	return nil
}
