package quiet

import "io"

// Sift returns a reader that offers every piece of r to take, and returns only the pieces that take refuses. take must not keep
// its argument, and must not read r or close it.
//
// A plain Read after an answer nearly always finds the socket empty before it waits. If r is a result of [Conn], Sift saves that
// system call.
func Sift(r io.Reader, take func(piece []byte) bool) io.Reader {
	if s, ok := r.(interface {
		sift(func([]byte) bool) io.Reader
	}); ok {
		return s.sift(take)
	}
	return &plainSieve{r, take}
}

type plainSieve struct {
	r    io.Reader
	take func([]byte) bool
}

// Read implements io.Reader.
func (s *plainSieve) Read(p []byte) (int, error) {
	for {
		if n, err := s.r.Read(p); n == 0 || err != nil || !s.take(p[:n]) {
			return n, err
		}
	}
}
