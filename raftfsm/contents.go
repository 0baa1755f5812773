package raftfsm

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/dgraph-io/badger/v4"

	"sluice/limiter/quota"
	"sluice/raftfsm/record"
	"sluice/raftfsm/state"
)

// Contents says what a state or a snapshot holds.
type Contents struct {
	Header SnapshotHeader
	// Hash is the SHA-256 over the sections that only users and operators change. It leaves out what belongs to one cluster and
	// its log. So it stays the same when a backup is restored into another cluster.
	Hash     [32]byte
	Sections []Section // in a fixed order, the empty ones too
	// Secrets is nil if the cluster had no secrets yet.
	Secrets *state.ClusterSecrets
	// Time is the log's time, in Unix milliseconds.
	Time int64
	// Level is the cluster's level; see state.Level.
	Level uint64
	// SigningKeyAt is when the newest signing key was created, in Unix milliseconds.
	SigningKeyAt int64
	// Settings is the newest version of the live settings, or the zero value.
	Settings state.Settings
}

// Section describes one group of records. If two states differ, their sections show where.
type Section struct {
	Name    string
	Records uint64 // number of entities; index entries are hashed but not counted
	Hash    [32]byte
	// Counted is true if Contents.Hash covers the section.
	Counted bool
}

// sections is the order of Contents.Sections and of the hash. A change makes hashes of different versions differ.
var sections = []struct {
	name    string
	entity  record.Kind // the kind whose records are counted
	kinds   string      // all kinds
	counted bool
}{
	{"users", record.User, "une", true},
	{"identities", record.Identity, "iIj", true},
	{"organizations", record.Org, "oz0", true}, // with their owners
	{"members", record.Member, "rR", true},
	{"api_keys", record.APIKey, "khKOM643#", true}, // with all tombstones
	{"sessions", record.Session, "sSxBC", true},
	{"signing_keys", record.SigningKey, "g", true},
	{"secrets", record.Secrets, "c", true},
	{"settings", record.Settings, "p", true},
	// These change by themselves: a key is used, a record is forgotten, an attack is noted.
	{"key_usage", record.KeyUsage, "tT", false},
	{"invitations", record.Invitation, "VUE", false},
	{"audit_events", record.Audit, "aAb", false},
	{"idempotency", record.Idempotency, "dD", false},
	{"used_once", record.Once, "wW", false},
	{"usage_pages", record.UsagePage, "GJLY", false},
	{"quotas", record.Quota, "F", false},
	{"blocks", record.Block, "57", false},
	{"webhook_events", record.WebhookEvent, "89", false},
}

// inspector adds up what it is shown, records in key order.
type inspector struct {
	contents Contents
	digests  []hash.Hash
	at       record.Applied
}

func newInspector(header SnapshotHeader) *inspector {
	i := &inspector{contents: Contents{Header: header, Level: state.Level1}}
	for _, s := range sections {
		i.digests = append(i.digests, sha256.New())
		i.contents.Sections = append(i.contents.Sections, Section{Name: s.name, Counted: s.counted})
	}
	return i
}

func (i *inspector) add(key, value []byte) error {
	switch record.KindOf(key) {
	case record.Meta:
		if string(key) == string(record.AtApplied) {
			i.at, _ = record.DecodeApplied(value)
			i.contents.Time = i.at.Time
		}
		return nil
	case record.Level:
		var l state.ClusterLevel
		if err := state.Unmarshal(value, &l); err != nil {
			return fmt.Errorf("decode level: %w", err)
		}
		i.contents.Level = l.Level
		return nil
	case record.SigningKey: // the newest comes last
		var k state.SigningKey
		if err := state.Unmarshal(value, &k); err != nil {
			return fmt.Errorf("decode signing key: %w", err)
		}
		i.contents.SigningKeyAt = k.CreatedAt
	case record.Settings: // the newest comes last
		var s state.Settings
		if err := state.Unmarshal(value, &s); err != nil {
			return fmt.Errorf("decode settings: %w", err)
		}
		i.contents.Settings = s
	case record.Secrets:
		secrets := new(state.ClusterSecrets)
		if err := state.Unmarshal(value, secrets); err != nil {
			return fmt.Errorf("decode cluster secrets: %w", err)
		}
		i.contents.Secrets = secrets
		// These two belong to one cluster. A restore into another cluster does not copy them.
		common := *secrets
		common.ClusterID, common.BucketKey = "", nil
		var err error
		if value, err = state.Marshal(common); err != nil {
			return fmt.Errorf("encode cluster secrets: %w", err)
		}
	}
	for n, s := range sections {
		for k := range len(s.kinds) {
			if s.kinds[k] != key[0] {
				continue
			}
			if record.KindOf(key) == s.entity && (s.entity != record.Quota || key[1] == quota.RecordPrefix) {
				i.contents.Sections[n].Records++
			}
			var lengths [8]byte
			binary.BigEndian.PutUint32(lengths[:], uint32(len(key)))
			binary.BigEndian.PutUint32(lengths[4:], uint32(len(value)))
			i.digests[n].Write(lengths[:])
			i.digests[n].Write(key)
			i.digests[n].Write(value)
			return nil
		}
	}
	return nil
}

func (i *inspector) sum() Contents {
	all := sha256.New()
	io.WriteString(all, "sluice content 1\n")
	for n := range i.contents.Sections {
		s := &i.contents.Sections[n]
		i.digests[n].Sum(s.Hash[:0])
		if s.Counted {
			fmt.Fprintf(all, "%s %s\n", s.Name, hex.EncodeToString(s.Hash[:]))
		}
	}
	all.Sum(i.contents.Hash[:0])
	return i.contents
}

// InspectSnapshot reads a whole snapshot, checks it as CheckSnapshot does, and returns what it holds. Errors: ErrSnapshot.
// If the snapshot is intact but has records that this version cannot read, the result still has its Level.
func InspectSnapshot(source io.Reader) (Contents, error) {
	r, err := newSnapshotReader(source)
	if err != nil {
		return Contents{}, err
	}
	inspector := newInspector(r.header)
	var unreadable error // reading goes on, because a newer version's records can precede the level that explains them
	for {
		key, value, err := r.next()
		if errors.Is(err, errEnd) {
			break
		}
		if err != nil {
			return Contents{}, err
		}
		if unreadable == nil {
			unreadable = checkRecord(key, value)
		}
		if err := inspector.add(key, value); unreadable == nil {
			unreadable = err
		}
	}
	if unreadable != nil {
		return Contents{Level: inspector.contents.Level}, unreadable
	}
	header := SnapshotHeader{Index: inspector.at.Index, Term: inspector.at.Term}
	if secrets := inspector.contents.Secrets; secrets != nil {
		header.ClusterID = secrets.ClusterID
	}
	if header != r.header {
		return Contents{}, fmt.Errorf("%w: header and records disagree", ErrSnapshot)
	}
	return inspector.sum(), nil
}

// Moment is the state as of one applied entry, whatever is applied meanwhile. It holds the database open: Close it soon.
type Moment struct {
	fsm    *FSM
	handle *handle
	txn    *badger.Txn
	header SnapshotHeader
}

// Moment captures the state as of the last applied entry; its cost does not depend on the state's size. Errors: ErrClosed,
// ErrFailed, the store's.
func (f *FSM) Moment() (*Moment, error) {
	if f.failed.Load() {
		return nil, ErrFailed
	}
	h, err := f.acquire()
	if err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	m := &Moment{fsm: f, handle: h, txn: h.db.NewTransaction(false)}
	if m.header, err = headerOf(m.txn); err != nil {
		m.Close()
		return nil, fmt.Errorf("read state: %w", err)
	}
	return m, nil
}

// Close releases the database. Call it once.
func (m *Moment) Close() {
	m.txn.Discard()
	m.handle.release()
}

// Header returns the header of a snapshot of this moment.
func (m *Moment) Header() SnapshotHeader { return m.header }

// WriteSnapshot writes all records in the snapshot format. It syncs nothing. Errors: ErrDamaged, and errors of the store or of
// w.
func (m *Moment) WriteSnapshot(w io.Writer) error {
	if err := m.fsm.verify(m.handle); err != nil {
		return err
	}
	return writeSnapshot(m.txn, w)
}

// Contents reads all records and returns their summary.
func (m *Moment) Contents() (Contents, error) {
	inspector := newInspector(m.header)
	if err := eachRecord(m.txn, inspector.add); err != nil {
		return Contents{}, fmt.Errorf("read state: %w", err)
	}
	return inspector.sum(), nil
}

// Empty reports whether the state holds no user and no organization: nothing would be lost by replacing it.
func (m *Moment) Empty() bool {
	return !m.hasAny(record.User.Prefix()) && !m.hasAny(record.Org.Prefix())
}

func (m *Moment) hasAny(prefix []byte) bool {
	options := badger.DefaultIteratorOptions
	options.PrefetchValues = false
	options.Prefix = prefix
	iterator := m.txn.NewIterator(options)
	defer iterator.Close()
	iterator.Rewind()
	return iterator.Valid()
}

// Users calls fn for every user, by id, deleted ones too, until it returns an error.
func (m *Moment) Users(fn func(*state.User) error) error {
	return record.Each(stored{m.txn}, record.User, fn)
}

// Organizations calls fn for every organization, by id, deleted ones too, until it returns an error.
func (m *Moment) Organizations(fn func(*state.Organization) error) error {
	return record.Each(stored{m.txn}, record.Org, func(org *state.Organization) (err error) {
		if org.Metadata, err = m.Metadata(org.ID); err != nil {
			return err
		}
		return fn(org)
	})
}

// Metadata returns the metadata of a key or an organization.
func (m *Moment) Metadata(id string) (state.Metadata, error) {
	return record.ReadMetadata(stored{m.txn}, id)
}

// Owners calls fn for every record of an owner, by organization, deleted ones too, until it returns an error.
func (m *Moment) Owners(fn func(*state.Owner) error) error {
	return record.Each(stored{m.txn}, record.Owner, func(o *state.Owner) (err error) {
		if o.Metadata, err = m.Metadata(record.OwnerID(o.OrganizationID, o.ID)); err != nil {
			return err
		}
		return fn(o)
	})
}

// Members calls fn for every membership, by organization, until it returns an error.
func (m *Moment) Members(fn func(*state.Membership) error) error {
	return record.Each(stored{m.txn}, record.Member, fn)
}

// Keys calls fn for every API key, by id, revoked ones too, until it returns an error. Each key is restricted by its makers
// (state.Lineage). LastUsedAt is not filled in.
func (m *Moment) Keys(fn func(*state.APIKey) error) error {
	const most = 1024
	known := make(map[string]state.Lineage)
	return record.Each(stored{m.txn}, record.APIKey, func(key *state.APIKey) error {
		makers, ok := known[key.CreatedBy]
		if !ok {
			var err error
			if makers, err = record.ReadLineage(stored{m.txn}, key.CreatedBy); err != nil {
				return err
			}
			if len(known) == most {
				clear(known)
			}
			known[key.CreatedBy] = makers
		}
		makers.Bind(key)
		if key.HasMetadata {
			var err error
			if key.Metadata, err = m.Metadata(key.MetadataID()); err != nil {
				return err
			}
		}
		return fn(key)
	})
}
