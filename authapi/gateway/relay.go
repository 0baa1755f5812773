package gateway

import (
	"cmp"
	"errors"
	"io"
	"sync"

	"sluice/authapi/edge/conn"
)

// This file copies a response's body to the client with few system calls. fasthttp would copy it through the connection's write
// buffer, which is small because every idle connection keeps it.

// pieceSize bounds the bytes of one read and one write. A client that stops reading holds that much.
const pieceSize = 32 << 10

var pieces = sync.Pool{New: func() any { return new([pieceSize]byte) }}

// awaiter is a body for which the reader can wait without a buffer.
type awaiter interface {
	// await waits for more of the body or for its end, and returns about how many bytes have arrived.
	await() int
}

// relay is a download that writes itself. It implements fasthttp.BodyWriterTo.
type relay struct {
	*downloadReader
	length int64 // the Content-Length that the client gets; negative for none
}

// SupportsBodyWriteTo implements fasthttp.BodyWriterTo. If events are removed from a stream, fasthttp reads it.
func (r *relay) SupportsBodyWriteTo() bool {
	_, ok := r.src.(awaiter)
	return ok
}

// WriteTo implements io.WriterTo. Each piece leaves before the next is read, and a quiet stream holds no buffer.
func (r *relay) WriteTo(w io.Writer) (written int64, err error) {
	r.begin()
	for n := 0; err == nil; written += int64(n) {
		size := pieceSize
		// Only a body that flows, and has a known end, may wait with a buffer. That saves a copy and half of the reads.
		if flows := r.length >= 0 && n >= writeBuffer; !flows {
			r.awaitUpstream()
			size = min(max(r.src.(awaiter).await(), 1), pieceSize)
		}
		if r.left >= 0 { // the client gets nothing of a piece that exceeds max_answer_bytes
			size = int(min(int64(size), max(r.left, writeBuffer)))
		}
		n, err = r.copyPiece(w, size, written)
		if writeErr := conn.Uncork(r.x.conn); writeErr != nil {
			return written, writeErr
		}
	}
	if errors.Is(err, io.EOF) {
		return written, nil
	}
	return written, err
}

// copyPiece copies at most size bytes, which begin at offset in the body. It may leave the connection corked.
func (r *relay) copyPiece(w io.Writer, size int, offset int64) (int, error) {
	piece := pieces.Get().(*[pieceSize]byte)
	defer pieces.Put(piece)
	n, readErr := r.Read(piece[:size])
	if n >= writeBuffer {
		conn.Cork(r.x.conn)
	}
	whole := n
	if r.x.buffers(r.length) && !errors.Is(readErr, io.EOF) { // billing.delivered relies on what stays in fasthttp's buffer
		whole = max(n-int((offset+int64(n))%writeBuffer), 0)
	}
	for _, part := range [...][]byte{piece[:whole], piece[whole:n]} {
		if _, err := w.Write(part); err != nil {
			return 0, err
		}
	}
	return n, readErr
}

// CloseWithError implements fasthttp.ReadCloserWithError. The connection is still corked if WriteTo has not run.
func (r *relay) CloseWithError(writeErr error) error {
	return r.downloadReader.CloseWithError(cmp.Or(writeErr, conn.Uncork(r.x.conn)))
}
