package accesslog

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"time"
)

// pipeAtomic is the most bytes that Linux writes to a pipe in one piece.
const pipeAtomic = 4096

// longestWrite is how long another process may take for one write, before its line counts as broken.
const longestWrite = time.Second

// output is the file or the standard output. It writes only whole lines, even if the disk fills in the middle of one.
type output struct {
	path    string                              // "": none
	room    func(path string, size int64) error // see Config.Room
	created func(path string)                   // see Config.Created
	file    *os.File                            // nil until it has been opened
	rest    []byte                              // of a line that was written in part
}

// write opens the file if necessary, and appends lines. After an error, lost has the lines that it has not begun to write.
func (o *output) write(lines []byte) (lost []byte, err error) {
	if o.path == "" {
		return nil, nil
	}
	if err := o.open(); err != nil {
		return lines, err
	}
	if len(lines) > 0 && isRegular(o.file) { // standard output may be a file too
		if err := o.room(o.file.Name(), int64(len(lines))); err != nil {
			return lines, err
		}
	}
	if len(o.rest) > 0 {
		n, err := o.file.Write(o.rest)
		o.rest = o.rest[n:]
		if err != nil {
			return lines, err
		}
	}
	for len(lines) > 0 {
		n, err := o.file.Write(o.piece(lines))
		inLine := n > 0 && lines[n-1] != '\n'
		lines = lines[n:]
		if inLine {
			end := bytes.IndexByte(lines, '\n') + 1
			o.rest, lines = bytes.Clone(lines[:end]), lines[end:]
		}
		if err != nil {
			return lines, err
		}
	}
	return nil, nil
}

// piece returns the lines for one write. Standard output is often the same pipe as standard error, and a line of the node's log could
// land in the middle of a long write.
func (o *output) piece(lines []byte) []byte {
	if o.path != Stdout || len(lines) <= pipeAtomic {
		return lines
	}
	end := max(bytes.LastIndexByte(lines[:pipeAtomic], '\n'), bytes.IndexByte(lines, '\n'))
	return lines[:end+1]
}

func (o *output) open() (err error) {
	switch {
	case o.file != nil:
	case o.path == Stdout:
		o.file = os.Stdout
	default:
		_, before := os.Lstat(o.path)
		o.file, err = os.OpenFile(o.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
		if err == nil && errors.Is(before, fs.ErrNotExist) && o.created != nil {
			o.created(o.path)
		}
		if err == nil && endsInLine(o.file) {
			o.rest = []byte{'\n'} // or the next line would be lost with the broken one
		}
	}
	return err
}

func isRegular(file *os.File) bool {
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular()
}

// endsInLine reports whether a regular file ends with a part of a line, as after a full disk.
func endsInLine(file *os.File) bool {
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() || info.Size() == 0 {
		return false
	}
	reader, err := os.Open(file.Name())
	if err != nil {
		return false
	}
	defer reader.Close()
	var last [1]byte
	_, err = reader.ReadAt(last[:], info.Size()-1)
	return err == nil && last[0] != '\n' && !growing(file, info)
}

// growing reports whether a write was in progress when info was taken. Nodes can share a file, and the kernel shows a long write piece by piece.
func growing(file *os.File, info fs.FileInfo) bool {
	end := time.Now().Add(longestWrite - max(time.Since(info.ModTime()), 0))
	poll := time.Tick(10 * time.Millisecond)
	for ; ; <-poll {
		if now, err := file.Stat(); err == nil && now.Size() != info.Size() {
			return true
		}
		if time.Now().After(end) {
			return false
		}
	}
}

func (o *output) close() {
	if o.file != nil && o.path != Stdout {
		o.file.Close()
	}
}
