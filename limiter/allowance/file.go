package allowance

import (
	"encoding/binary"
	"sync/atomic"

	"sluice/limiter/base/checksum"
	"sluice/limiter/quota"
)

// File is the memory in which a node counts. It must survive the end of the process. If it may have lost a write, as after a power
// cut, or is damaged, the node must start with an empty File that has a new ID.
type File struct {
	ID uint64 // random, and not 0
	// Pages is the memory that earlier processes have used. Call [Page.Accept] for each page first.
	Pages []Page
	// Grow adds a page of zeros.
	Grow func() (Page, error)
}

// RecordWords is the size of one quota's counts in a File.
const RecordWords = 8

// Page is a piece of a File. Checks has one checksum.Word for each file record of Words.
type Page struct{ Words, Checks []uint64 }

// NewPage returns a page of zeros in plain memory.
func NewPage(records int) Page {
	return Page{make([]uint64, records*RecordWords), make([]uint64, records)}
}

func (p Page) fileRecord(i int) fileRecord {
	return fileRecord{(*[RecordWords]uint64)(p.Words[i*RecordWords:]), (*checksum.Word)(&p.Checks[i])}
}

func (p Page) fileRecords() (records []fileRecord) {
	for i := range p.Checks {
		records = append(records, p.fileRecord(i))
	}
	return records
}

// Set changes a word together with its checksum.
func (p Page) Set(word int, value uint64) {
	p.fileRecord(word/RecordWords).set(word%RecordWords, int64(value))
}

// Intact reports whether all words fit their checksums.
func (p Page) Intact() bool {
	for i := range p.Checks {
		s := p.fileRecord(i)
		if !s.check.Fits(checksum.Of(s.words[:])) {
			return false
		}
	}
	return true
}

// Accept computes the checksums from the words as they are.
func (p Page) Accept() {
	for i := range p.Checks {
		s := p.fileRecord(i)
		s.check.Reset(checksum.Of(s.words[:]))
	}
}

// fileRecord holds one quota's counts. The process can end between any two stores, so they are atomic and their order matters.
type fileRecord struct {
	words *[RecordWords]uint64
	check *checksum.Word
}

// The words of a file record. The quota's ID comes first. Its last word is 0 if the file record is free.
const (
	wordInUse      = 2
	wordAllowance  = 3 // the ID of the allowance that the next three words belong to
	wordSpent      = 4
	wordRefunded   = 5
	wordRefundPart = 6
	wordCarry      = 7
)

func (s fileRecord) get(word int) int64 { return int64(s.words[word]) }

// set changes a word together with the checksum, which stays valid even if the process ends in between.
func (s fileRecord) set(word int, value int64) {
	old := s.words[word]
	if old != uint64(value) {
		s.check.Change(word, old, uint64(value), func() { atomic.StoreUint64(&s.words[word], uint64(value)) })
	}
}

// quota returns the ID of the file record's quota. If the file record is free, IsZero is true for the ID.
func (s fileRecord) quota() (id quota.ID) {
	for i := range wordInUse + 1 {
		binary.LittleEndian.PutUint64(id[8*i:], s.words[i])
	}
	return id
}

// assign gives a free file record to a quota, with the counts in words. The last word of the ID comes last, and marks
// the file record as used. So a crash cannot bill the new quota for the counts of the previous one.
func (s fileRecord) assign(id quota.ID, words [RecordWords]uint64) {
	for i := wordInUse + 1; i < RecordWords; i++ {
		s.set(i, int64(words[i]))
	}
	for i := range wordInUse + 1 {
		s.set(i, int64(binary.LittleEndian.Uint64(id[8*i:])))
	}
}
