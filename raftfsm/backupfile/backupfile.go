// Package backupfile is the format of Sluice's backups: one consistent snapshot of the replicated state, with a header that says
// what it is and a checksum over all of it, encrypted or not.
//
// [Write] creates one, [Open] reads it, and [Inspect] checks all of it and reports what it contains. Nothing in a backup may be
// used before the last byte was read and [Reader.Finish] found no error.
//
// The layout, version 1, integers big endian:
//
//	magic (8) · version (2) · length of header (4) · header, JSON
//	body: SHA-256 of everything before (32) · snapshot, as raftfsm defines it
//	SHA-256 of everything before (32)
//
// If the header says "age", the body is encrypted as an age file (age-encryption.org/v1). The header stays readable, so that
// files can be told apart without the key. The hash in the body ties it to what follows. age encrypts in chunks, so neither
// side holds more than one, and a body that was truncated or changed is detected. The last checksum needs no key: whoever keeps backups
// can check them without being able to read them.
package backupfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"time"

	"filippo.io/age"

	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

const (
	magic     = "SLUICEBK"
	version   = 1
	maxHeader = 64 << 10
)

// Errors. None goes away by trying again.
var (
	// ErrDamaged means that the file is truncated, modified, or not a backup.
	ErrDamaged = errors.New("damaged backup")
	// ErrVersion means that the backup was written by a version with another format, or at a higher level.
	ErrVersion = errors.New("backup of an unknown format version")
	// ErrKeyNeeded means that the backup is encrypted and no key was given.
	ErrKeyNeeded = errors.New("the backup is encrypted: its key is needed")
	// ErrKey means that the backup is encrypted for another key.
	ErrKey = errors.New("the backup is encrypted for another key")
)

// Encryption of a backup's body.
const encryptionAge = "age"

// Header says what a backup is. Fields may be added.
type Header struct {
	Cluster    string    `json:"cluster"`    // the configured name
	ClusterID  string    `json:"cluster_id"` // of the cluster that it was taken from
	NodeID     string    `json:"node_id"`    // of the node that wrote it
	Index      uint64    `json:"index"`      // of the newest log entry in it
	Term       uint64    `json:"term"`       // of that entry
	CreatedAt  time.Time `json:"created_at"` // it has all changes up to this time
	Version    string    `json:"version"`    // of Sluice
	Encryption string    `json:"encryption"` // "age", or "" for none
	// UsageCompleteUntil is the time up to which the backup has the usage of all nodes. It is zero if that is unknown.
	UsageCompleteUntil time.Time `json:"usage_complete_until,omitzero"`
	// WrittenAt is when the node wrote the backup. Releases up to 0.10.0 leave it zero, and have that time in CreatedAt.
	WrittenAt time.Time `json:"written_at,omitzero"`
	// Settings describes what was in force on the node. Releases up to 0.11.0 leave it nil, and ignore it.
	Settings *Settings `json:"settings,omitempty"`
}

// Settings identifies the settings that were in force, whether they were live or in the node's own configuration.
type Settings struct {
	Edition int `json:"edition,omitempty"` // for 0.15.0, which restores the backup only under the same defaults
	// Digests has a digest for each section or setting that decides who passes, by its key. None depends on a secret.
	Digests map[string]string `json:"digests"`
}

// Encrypted reports whether a key is needed to read the body.
func (h Header) Encrypted() bool { return h.Encryption != "" }

// Write writes a backup to w. The function snapshot produces its content. If there are recipients, Write encrypts the body for
// all of them and sets h.Encryption. It does not close w. After an error the output is unusable.
func Write(w io.Writer, h Header, recipients []age.Recipient, snapshot func(io.Writer) error) error {
	h.Encryption = ""
	if len(recipients) > 0 {
		h.Encryption = encryptionAge
	}
	text, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("encode backup header: %w", err)
	}
	head := append([]byte(magic), 0, version)
	head = binary.BigEndian.AppendUint32(head, uint32(len(text)))
	head = append(head, text...)
	tie := sha256.Sum256(head)

	digest := sha256.New()
	buffered := bufio.NewWriterSize(w, 64<<10)
	out := io.MultiWriter(buffered, digest)
	if _, err := out.Write(head); err != nil {
		return err
	}
	body, finish := out, func() error { return nil }
	if len(recipients) > 0 {
		encrypted, err := age.Encrypt(out, recipients...)
		if err != nil {
			return fmt.Errorf("encrypt backup: %w", err)
		}
		body, finish = encrypted, encrypted.Close
	}
	if _, err := body.Write(tie[:]); err != nil {
		return err
	}
	if err := snapshot(body); err != nil {
		return err
	}
	if err := finish(); err != nil {
		return err
	}
	if _, err := buffered.Write(digest.Sum(nil)); err != nil {
		return err
	}
	return buffered.Flush()
}

// Reader reads a backup. Its bytes are the snapshot's, up to io.EOF.
type Reader struct {
	Header Header
	source *summed
	body   io.Reader
}

// Open reads up to the beginning of the snapshot. identities are used only if the backup is encrypted. Errors: ErrDamaged,
// ErrVersion, ErrKeyNeeded, ErrKey, the reader's.
func Open(r io.Reader, identities []age.Identity) (*Reader, error) {
	b, tie, err := openHead(r)
	if err != nil {
		return nil, err
	}
	if err := b.openBody(tie, identities); err != nil {
		return nil, err
	}
	return b, nil
}

// openBody reads what ties the body to the head.
func (b *Reader) openBody(tie [sha256.Size]byte, identities []age.Identity) error {
	switch b.Header.Encryption {
	case "":
		b.body = b.source
	case encryptionAge:
		if len(identities) == 0 {
			return ErrKeyNeeded
		}
		body, err := age.Decrypt(b.source, identities...)
		var other *age.NoIdentityMatchError
		switch {
		case errors.As(err, &other):
			return ErrKey
		case err != nil:
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		b.body = body
	default:
		return fmt.Errorf("%w: encryption %q", ErrVersion, b.Header.Encryption)
	}
	got := make([]byte, len(tie))
	if _, err := io.ReadFull(b.body, got); err != nil {
		return fmt.Errorf("%w: it ends early: %w", ErrDamaged, err)
	}
	if !bytes.Equal(got, tie[:]) {
		return fmt.Errorf("%w: its header was changed", ErrDamaged)
	}
	return nil
}

func openHead(r io.Reader) (*Reader, [sha256.Size]byte, error) {
	none := [sha256.Size]byte{}
	source := &summed{r: bufio.NewReaderSize(r, 64<<10), digest: sha256.New()}
	fixed := make([]byte, len(magic)+2+4)
	if _, err := io.ReadFull(source, fixed); err != nil {
		return nil, none, fmt.Errorf("%w: no header: %w", ErrDamaged, err)
	}
	if string(fixed[:len(magic)]) != magic {
		return nil, none, fmt.Errorf("%w: this is not a Sluice backup", ErrDamaged)
	}
	if v := binary.BigEndian.Uint16(fixed[len(magic):]); v != version {
		return nil, none, fmt.Errorf("%w: version %d, this one reads %d", ErrVersion, v, version)
	}
	length := binary.BigEndian.Uint32(fixed[len(magic)+2:])
	if length > maxHeader {
		return nil, none, fmt.Errorf("%w: header of %d bytes", ErrDamaged, length)
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(source, text); err != nil {
		return nil, none, fmt.Errorf("%w: no header: %w", ErrDamaged, err)
	}
	b := &Reader{source: source}
	if err := json.Unmarshal(text, &b.Header); err != nil {
		return nil, none, fmt.Errorf("%w: header: %w", ErrDamaged, err)
	}
	return b, sha256.Sum256(slices.Concat(fixed, text)), nil
}

// Read reads the snapshot.
func (b *Reader) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return n, err
}

// Finish reads what is left and checks the file as a whole. Errors: ErrDamaged, the reader's.
func (b *Reader) Finish() error {
	if _, err := io.Copy(io.Discard, b.source); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return b.source.check()
}

// summed reads everything but the last 32 bytes, which it holds back: they are the checksum of what it gave out.
type summed struct {
	r      *bufio.Reader
	digest hash.Hash
}

func (s *summed) Read(p []byte) (int, error) {
	ahead, err := s.r.Peek(s.r.Size())
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	n := min(len(ahead)-sha256.Size, len(p))
	if n <= 0 {
		if len(p) == 0 {
			return 0, nil
		}
		return 0, io.EOF
	}
	copy(p, ahead[:n])
	s.digest.Write(ahead[:n])
	_, err = s.r.Discard(n)
	return n, err
}

func (s *summed) check() error {
	rest, err := io.ReadAll(s.r)
	if err != nil {
		return err
	}
	if len(rest) != sha256.Size {
		return fmt.Errorf("%w: it ends early", ErrDamaged)
	}
	if !bytes.Equal(rest, s.digest.Sum(nil)) {
		return fmt.Errorf("%w: its checksum does not match", ErrDamaged)
	}
	return nil
}

// Check reads a whole backup and verifies its checksum, which needs no key. Errors: ErrDamaged, ErrVersion, the reader's.
func Check(r io.Reader) (Header, error) {
	b, _, err := openHead(r)
	if err != nil {
		return Header{}, err
	}
	return b.Header, b.Finish()
}

// Inspect verifies a whole backup and returns its header and contents. If the backup is encrypted and there are no identities, it
// verifies only the checksum and returns zero contents. The errors are those of Open and Finish.
func Inspect(r io.Reader, identities []age.Identity) (Header, raftfsm.Contents, error) {
	b, tie, err := openHead(r)
	if err != nil {
		return Header{}, raftfsm.Contents{}, err
	}
	if b.Header.Encrypted() && len(identities) == 0 {
		return b.Header, raftfsm.Contents{}, b.Finish()
	}
	if err := b.openBody(tie, identities); err != nil {
		return b.Header, raftfsm.Contents{}, err
	}
	contents, err := b.inspect(io.Discard)
	return b.Header, contents, err
}

// Decrypt writes the backup to w without encryption, and verifies it on the way. It writes the last checksum only if all is
// right, so a damaged backup never becomes a valid one. Errors: ErrDamaged, and those of w.
func (b *Reader) Decrypt(w io.Writer) (contents raftfsm.Contents, err error) {
	err = Write(w, b.Header, nil, func(body io.Writer) (err error) {
		contents, err = b.inspect(body)
		// The buffer below body repeats an earlier error of w, which inspect has taken for damage.
		if _, failed := body.Write(nil); failed != nil {
			return failed
		}
		return err
	})
	return contents, err
}

// inspect verifies the rest of the backup, and copies its snapshot to w.
func (b *Reader) inspect(w io.Writer) (raftfsm.Contents, error) {
	contents, err := raftfsm.InspectSnapshot(io.TeeReader(b, w))
	if contents.Level > state.Level {
		return raftfsm.Contents{}, fmt.Errorf("%w: it has level %d, and this program reads levels up to %d: use Sluice %q, which wrote it, or a later version",
			ErrVersion, contents.Level, state.Level, b.Header.Version)
	}
	if err != nil {
		return raftfsm.Contents{}, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if err := b.Finish(); err != nil {
		return raftfsm.Contents{}, err
	}
	if h := contents.Header; h.Index != b.Header.Index || h.Term != b.Header.Term || h.ClusterID != b.Header.ClusterID {
		return raftfsm.Contents{}, fmt.Errorf("%w: header and content disagree", ErrDamaged)
	}
	return contents, nil
}
