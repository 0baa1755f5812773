package issuer

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"sluice/limiter/base/durable"
)

// This file keeps the latest key set of each issuer, across changes of the settings and across restarts.
//
// An issuer has one record and one file, whatever its jwks_url. So the set of a former address stays, unused, until the new address
// gives a set. A rollback before that gets its keys back, and a rollback after that revives nothing.

const (
	recordSuffix = ".keys"
	// documentSuffix ends the files of releases up to 0.14.0. Each has only the JWKS, and is named after its source.
	documentSuffix = ".json"
)

// digest names an issuer or a source in file names and in calls between nodes.
func digest(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// record is the latest key set that a node has had of an issuer.
type record struct {
	// Source is the digest of the issuer and its jwks_url. It is "" if the set must never be used again. The record then only keeps
	// the node from taking an older set from a peer.
	Source string `json:"source"`
	// Document is the JWKS. It is nil after the entry was removed from a node's own configuration. Both times are then the removal's.
	Document []byte `json:"document"`
	// The issuer has sent the set between these two times.
	Fetched  time.Time `json:"fetched"`
	Received time.Time `json:"received"`
	Version  uint64    `json:"version"` // the newest version of the settings under which the set was valid

	from string // FromIssuer, FromDisk or a peer's id
	// reliable means that the set may replace another node's set. A file's times may be wrong, and the first answer after failures may
	// be part of the outage.
	reliable bool
}

// store holds one issuer's record. It outlives the issuer's key sets.
type store struct {
	file string // "": the record is not saved
	log  *slog.Logger

	mu     sync.Mutex // also held while a keySet puts the record into force
	record record
	span   Span

	saving sync.Mutex // locked before mu
	saved  record     // what the file has
}

func newStore(name string, cfg Config) *store {
	st := &store{log: cfg.Logger}
	if cfg.Dir != "" {
		st.file = filepath.Join(cfg.Dir, name+recordSuffix)
	}
	return st
}

// readStores returns the saved records, by the digest of their issuer.
func readStores(cfg Config) map[string]*store {
	stores := map[string]*store{}
	for _, name := range savedNames(cfg.Dir, recordSuffix) {
		st := newStore(name, cfg)
		data, err := os.ReadFile(st.file)
		if err == nil {
			err = json.Unmarshal(data, &st.saved)
		}
		if err != nil {
			st.log.Warn("saved keys of an issuer cannot be read", "file", st.file, "error", err)
			continue
		}
		st.saved.from = FromDisk
		st.record, stores[name] = st.saved, st
	}
	return stores
}

// savedNames lists the files in dir that end with suffix, without it.
func savedNames(dir, suffix string) (names []string) {
	files, _ := os.ReadDir(dir) // the first save makes the directory, and reports what is wrong with it
	for _, file := range files {
		if name, ok := strings.CutSuffix(file.Name(), suffix); ok {
			names = append(names, name)
		}
	}
	return names
}

// convert replaces the record by a source's file of an earlier release, if there is one. Such a file is newer than the record, because
// convert removes it.
func (st *store) convert(source string) {
	if st.file == "" {
		return
	}
	file := filepath.Join(filepath.Dir(st.file), source+documentSuffix)
	info, err := os.Stat(file)
	if err != nil {
		return
	}
	document, err := os.ReadFile(file)
	if err != nil {
		st.log.Warn("saved keys of an issuer cannot be read", "file", file, "error", err)
		return
	}
	st.mu.Lock()
	st.record = record{Source: source, Document: document, Fetched: info.ModTime(), Received: info.ModTime(), Version: st.span.Last, from: FromDisk}
	st.mu.Unlock()
	if st.save() {
		os.Remove(file)
	}
}

// current returns the record.
func (st *store) current() record {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.record
}

// advance moves the record to new settings, and voids it if the entry has had a break since. A node that still catches up may see
// older settings than the record has.
func (st *store) advance(span Span, caughtUp bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.record.Version < span.First {
		st.record.Source = ""
	}
	if caughtUp || st.record.Version < span.Last {
		st.record.Version = span.Last
	}
	st.span = span
}

// missedBreak reports whether the entry was removed between the settings in force and those of span, or may have been.
func (st *store) missedBreak(span Span) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return st.span.Last < span.First
}

// void makes sure that the set is never used again.
func (st *store) void() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.record.Source = ""
}

// noteRemoval is void for a removal that the History may not show. The node then takes no set that was fetched before now.
func (st *store) noteRemoval() {
	st.mu.Lock()
	defer st.mu.Unlock()
	if now := time.Now(); st.record.Document != nil {
		st.record = record{Fetched: now, Received: now}
	}
}

// save brings the file up to date, and reports whether it is.
func (st *store) save() bool {
	st.saving.Lock()
	defer st.saving.Unlock()
	next := st.current()
	sameKeys := next.Source == st.saved.Source && bytes.Equal(next.Document, st.saved.Document)
	unchanged := sameKeys && next.Version == st.saved.Version && next.Received.Equal(st.saved.Received)
	if st.file == "" || next.Received.IsZero() || unchanged {
		return true
	}
	if err := st.write(next); err != nil {
		st.log.Warn("keys of an issuer cannot be saved", "file", st.file, "error", err)
		if !sameKeys { // a restart would bring withdrawn keys back
			os.Remove(st.file)
			st.saved = record{}
		}
		return false
	}
	st.saved = next
	return true
}

func (st *store) write(r record) error {
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := os.Mkdir(filepath.Dir(st.file), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return durable.WriteFile(st.file, ".new", data)
}
