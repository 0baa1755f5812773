package backup

import (
	"bufio"
	"io"
	"os"
)

// writeWithinRoom lets write fill a temporary file, and stops it before the volume becomes critical. The node serves meanwhile.
func (sv *Service) writeWithinRoom(file *os.File, write func(io.Writer) error) error {
	w := bufio.NewWriterSize(roomWriter{sv, file}, 1<<20)
	if err := write(w); err != nil {
		return err
	}
	return w.Flush()
}

type roomWriter struct {
	sv   *Service
	file *os.File
}

// Write implements io.Writer.
func (w roomWriter) Write(p []byte) (int, error) {
	if err := w.sv.cfg.Replica.TemporaryRoom(w.file, int64(len(p))); err != nil {
		return 0, err
	}
	return w.file.Write(p)
}
