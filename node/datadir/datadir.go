// Package datadir stores a node's own facts in its data directory: its id, its cluster, and whether it has left.
//
// Start with [Open]. It locks the directory, so two processes never share one. Each of these files is replaced atomically and
// synced:
//
//   - identity.json contains the node's id, its former ids and the limiter's incarnation. The incarnation is kept here so that an
//     emptied limiter directory is not mistaken for a first start.
//   - formation.json contains the initial members, or the members known when the node joined.
//   - member.json marks the node as a member. It is written once the log has entries, and is stored outside the log. If it exists
//     and the log is empty, the log was lost, and the node refuses to start.
//   - left.json marks a node that has left. Open refuses such a directory, unless it has rejoin.json.
//   - rejoin.json marks a node that leaves only because it stops. Once it has left, Open starts over with a new id.
//   - recovery.json exists while a recovery is under way.
//   - diverged.json exists while a majority of the voters has contents that differ from this node's.
//   - signouts.json lists the operators' sessions that have ended before they expired.
//   - starts.json has the times of the last starts, and says which of them followed a requested stop.
//   - secretskey.json names the key for secrets at rest that was last in use, for `sluice config check`.
//   - certificates.json has a copy of the replicated certificates, for a start without the state.
//   - callers.json has hashes of the callers who were recent at the last clean stop.
//   - hidden.json records whether a section of the configuration was edited after live settings had overridden it.
//
// If root opens another user's directory, that user gets all files that root writes there. This is meant for a node that runs as root.
// A command becomes that user first, because the user can put links to root's files into the directory.
//
// The node's id is random and is created with the directory. It never comes from the configuration or a certificate: a node
// that lost its disk and returned under its old id could vote twice in one term.
package datadir

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/oklog/ulid/v2"

	"sluice/limiter/base/durable"
	"sluice/node/secret"
)

// Files of the data directory. The directory is 0700 and everything in it 0600.
const (
	lockFile      = "LOCK"
	IdentityFile  = "identity.json"
	formationFile = "formation.json"
	memberFile    = "member.json"
	leftFile      = "left.json"
	StateDir      = "state"
	RaftDir       = "raft"
	LimiterDir    = "limiter"
	IssuerDir     = "issuers" // public keys of other issuers
	UsageDir      = "usage"   // counts that the cluster does not have yet
)

// identity is who this node is. It is made with the data directory and never changes; the incarnation rises whenever the
// limiter is opened.
type identity struct {
	Version     int    `json:"version"`
	NodeID      string `json:"node_id"`
	CreatedAt   int64  `json:"created_at"` // Unix milliseconds
	Incarnation uint64 `json:"incarnation"`
	// FormerIDs are the ids that this directory had before it left and joined again, the newest last.
	FormerIDs []string `json:"former_ids,omitempty"`
}

// maxFormerIDs bounds identity.FormerIDs.
const maxFormerIDs = 200

// Formation is the configuration with which this node has agreed to form a cluster. The node never agrees to a second one,
// because a peer may already have acted on the first.
type Formation struct {
	Version   int      `json:"version"`
	ClusterID string   `json:"cluster_id"`
	Members   []Member `json:"members"` // sorted by id
	// Joining means that Members only gives the addresses of a cluster that this node joins. It must not be used to bootstrap.
	Joining bool `json:"joining,omitempty"`
}

// Member is one server of a configuration.
type Member struct {
	ID      string `json:"id" cbor:"1,keyasint"`
	Address string `json:"address" cbor:"2,keyasint"`
	Voter   bool   `json:"voter" cbor:"3,keyasint"`
}

// Membership marks a node that has become part of a cluster. It lives outside the log on purpose: an emptied log beside
// it means that the node must not start.
type Membership struct {
	Version   int    `json:"version"`
	ClusterID string `json:"cluster_id"`
	JoinedAt  int64  `json:"joined_at"`
	// Settled means that this node has asked for its vote or did not want one. It never asks again, so a demotion survives
	// restarts.
	Settled bool `json:"settled,omitempty"`
}

// Dir is an open, locked data directory. Only Give, MakeOutside and the methods that return paths are safe for concurrent use.
type Dir struct {
	path    string
	lock    *os.File
	modeErr error
	owner   Owner        // who gets root's files
	release func() error // ends that; nil if nobody gets them
	identity
}

// checkDataDir refuses a directory that is neither empty nor a node's. It runs before the mode is changed, which would lock out
// the directory's users.
func checkDataDir(path string) error {
	entries, err := os.ReadDir(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read data directory: %w", err)
	}
	var others []string
	for _, e := range entries {
		switch e.Name() {
		case lostAndFound:
		case lockFile, IdentityFile + ".new": // of a node that was stopped while it made its identity
		default:
			others = append(others, e.Name())
		}
	}
	// Read the identity last, because another process may just have created it.
	if _, found, err := readIdentity(path); err != nil || found || len(others) == 0 {
		return err
	}
	for _, name := range []string{StateDir, RaftDir, LimiterDir, memberFile, formationFile} {
		if slices.Contains(others, name) {
			return fmt.Errorf("%w: %s holds %s but no %s", ErrNotDataDir, path, name, IdentityFile)
		}
	}
	if more := len(others) - 3; more > 0 {
		others = append(others[:3], fmt.Sprintf("%d more", more))
	}
	return fmt.Errorf("%w: %s holds %s: name a directory that is empty, or that does not exist yet", ErrNotDataDir, path, strings.Join(others, ", "))
}

// Open creates the directory if needed, locks it, and reads or creates the identity. Errors include [ErrDataDirInUse],
// [ErrNotDataDir] and [ErrLeft].
func Open(path string, now time.Time) (_ *Dir, err error) {
	if path == "" {
		return nil, errors.New("data_dir is not set")
	}
	if err := checkDataDir(path); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("make data directory: %w: data_dir must be a place where the node can write", err)
	}
	// Only the owner can change the mode, and a volume of Kubernetes belongs to root. What the node creates in it is private anyway.
	modeErr := os.Chmod(path, 0o700)
	lock, err := os.OpenFile(filepath.Join(path, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	d := &Dir{path: path, lock: lock, modeErr: modeErr}
	defer func() {
		if err != nil {
			d.Close()
		}
	}()
	if err := lockDir(lock, path); err != nil {
		return nil, err
	}
	if modeErr == nil { // otherwise root is restricted here, and could not open what it gives away
		d.keepOwner()
	}
	var left leftMark
	gone, err := d.read(leftFile, &left)
	if err != nil {
		return nil, d.ExplainDamage(err)
	}
	if gone {
		rejoin, err := d.Rejoin()
		if err != nil {
			return nil, d.ExplainDamage(err)
		}
		diverged, err := d.Diverged()
		if err != nil {
			return nil, err
		}
		// A node that has diverged may hold the only copy of a write, so its data is not deleted.
		if rejoin == nil || diverged {
			return nil, fmt.Errorf("%w at %s: move %s aside, and let it join as a new node", ErrLeft, time.UnixMilli(left.LeftAt).UTC().Format(time.RFC3339), path)
		}
		if err := d.removeNode(); err != nil {
			return nil, err
		}
	}
	var found bool
	if d.identity, found, err = readIdentity(path); err != nil {
		return nil, err
	}
	if !found || gone {
		id, err := ulid.New(ulid.Timestamp(now), rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("make node id: %w", err)
		}
		var former []string
		if found {
			former = append(d.FormerIDs[max(len(d.FormerIDs)+1-maxFormerIDs, 0):], d.NodeID)
		}
		d.identity = identity{Version: 1, NodeID: secret.NodeIDPrefix + strings.ToLower(id.String()), CreatedAt: now.UnixMilli(), FormerIDs: former}
		if err := d.write(IdentityFile, &d.identity); err != nil {
			return nil, err
		}
	}
	if gone { // last, so that the next start repeats the steps above after a crash
		if err := d.remove(leftFile); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// readIdentity reads a directory's identity file. found is false if the file is missing.
func readIdentity(path string) (id identity, found bool, err error) {
	d := &Dir{path: path}
	switch found, err = d.read(IdentityFile, &id); {
	case !found:
	case id.Version > 1:
		err = fmt.Errorf("%s: unknown version %d", filepath.Join(path, IdentityFile), id.Version)
	case id.Version != 1 || !secret.ValidNodeID(id.NodeID):
		err = fmt.Errorf("%w: %s: malformed version or node id", ErrDamaged, filepath.Join(path, IdentityFile))
	}
	return id, found, d.ExplainDamage(err)
}

// Path returns the directory's path.
func (d *Dir) Path() string { return d.path }

// ModeError returns why Open could not close the directory to other users, or nil.
func (d *Dir) ModeError() error { return d.modeErr }

// NextIncarnation increments the limiter's incarnation durably and returns it. Call it each time the limiter is opened. Only
// incarnation 1 may treat an empty limiter directory as a first start.
func (d *Dir) NextIncarnation() (uint64, error) {
	next := d.identity
	next.Incarnation++
	if err := d.write(IdentityFile, &next); err != nil {
		return 0, err
	}
	d.Incarnation = next.Incarnation
	return next.Incarnation, nil
}

// lockTimeout is how long Open waits for the lock. A killed process holds it until the kernel has finished cleaning up.
const lockTimeout = 2 * time.Second

// lockDir locks the lock file of the data directory at path.
func lockDir(lock *os.File, path string) error {
	switch err := lockWithin(lock, lockTimeout); {
	case errors.Is(err, syscall.EWOULDBLOCK):
		return fmt.Errorf("%w: %s", ErrDataDirInUse, path)
	case err != nil:
		return fmt.Errorf("lock data directory: %w", err)
	}
	return nil
}

func lockWithin(f *os.File, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); ; time.Sleep(10 * time.Millisecond) {
		err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
		if !errors.Is(err, syscall.EWOULDBLOCK) || time.Now().After(deadline) {
			return err
		}
	}
}

// Sub returns the path of a subdirectory, and creates it if needed.
func (d *Dir) Sub(name string) (string, error) {
	path := filepath.Join(d.path, name)
	if err := os.MkdirAll(path, 0o700); err != nil {
		return "", fmt.Errorf("make %s directory: %w", name, err)
	}
	return path, nil
}

// Formation returns the agreed configuration, nil if there is none yet.
func (d *Dir) Formation() (*Formation, error) {
	f := new(Formation)
	if found, err := d.read(formationFile, f); err != nil || !found {
		return nil, err
	}
	return f, nil
}

// Membership returns the marker, or nil if this node is not a member yet.
func (d *Dir) Membership() (*Membership, error) {
	m := new(Membership)
	if found, err := d.read(memberFile, m); err != nil || !found {
		return nil, err
	}
	return m, nil
}

// leftMark says that the node left its cluster for good.
type leftMark struct {
	Version int    `json:"version"`
	Heir    string `json:"heir"` // "" for none
	LeftAt  int64  `json:"left_at"`
}

// SetLeft records that the node has left. From then on, Open returns [ErrLeft], unless SetRejoin was called.
func (d *Dir) SetLeft(heir string, now time.Time) error {
	return d.write(leftFile, &leftMark{Version: 1, Heir: heir, LeftAt: now.UnixMilli()})
}

// SetFormation persists the agreed configuration.
func (d *Dir) SetFormation(f *Formation) error { return d.write(formationFile, f) }

// SetMembership persists the marker.
func (d *Dir) SetMembership(clusterID string, now time.Time, settled bool) error {
	return d.write(memberFile, &Membership{Version: 1, ClusterID: clusterID, JoinedAt: now.UnixMilli(), Settled: settled})
}

// Settle notes that the node is done with joining.
func (d *Dir) Settle() error {
	m, err := d.Membership()
	if err != nil || m == nil || m.Settled {
		return err
	}
	m.Settled = true
	return d.write(memberFile, m)
}

// read decodes a JSON file. found is false if the file is missing.
func (d *Dir) read(name string, v any) (found bool, err error) {
	path := filepath.Join(d.path, name)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s: %w", name, err)
	}
	if _, ok := CutChecksum(text); !ok && bytes.HasPrefix(text, []byte(checksumField)) {
		return false, fmt.Errorf("%w: %s does not match its checksum", ErrDamaged, path)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return false, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
	}
	return true, nil
}

// write replaces a file with a struct as JSON, and adds a checksum.
func (d *Dir) write(name string, v any) error {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return ReplaceFile(filepath.Join(d.path, name), AddChecksum(append(text, '\n')))
}

// ReplaceFile replaces a file of a data directory durably.
func ReplaceFile(path string, text []byte) error {
	if err := durable.WriteFile(path, ".new", text); err != nil {
		return fmt.Errorf("write %s: %w", filepath.Base(path), err)
	}
	return nil
}

// Close gives the lock back. The lock file stays: removing it would let two processes lock two different files.
func (d *Dir) Close() error {
	var err error
	if d.release != nil {
		err = d.release()
	}
	return errors.Join(err, d.lock.Close())
}

// NodeID returns the node id of a data directory. It creates the directory and the id if needed, so that a certificate can be
// issued before the first start. It does not disturb a running node.
func NodeID(dataDirectory string, now time.Time) (string, error) {
	d, err := Open(dataDirectory, now)
	if err == nil {
		return d.NodeID, d.Close()
	}
	if !errors.Is(err, ErrDataDirInUse) {
		return "", err
	}
	return StoredNodeID(dataDirectory)
}

// StoredNodeID returns the id in a data directory, without changing anything. The error is [fs.ErrNotExist] if there is no id.
func StoredNodeID(dataDirectory string) (string, error) {
	id, found, err := readIdentity(dataDirectory)
	if err == nil && !found {
		err = fmt.Errorf("%s is not a node's data directory: %s: %w", dataDirectory, IdentityFile, fs.ErrNotExist)
	}
	if err != nil {
		return "", err
	}
	return id.NodeID, nil
}

// RestoreDir is the subdirectory for the temporary files of a restore.
const RestoreDir = "restore"
