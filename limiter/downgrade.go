package limiter

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Versions without parts cannot read the records of parts. While such a version may still take this node's place, Close sets the
// records aside, and leaves their sums by whole windows. The file set aside is named after its incarnation, so it counts only if no
// other process has run since.
const asidePrefix = recordsName + "-"

// takeBackRecords undoes the leaveWholeWindows of incarnation inc, and removes what earlier ones set aside.
func takeBackRecords(dir string, inc uint64) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if path := filepath.Join(dir, f.Name()); f.Name() == fmt.Sprint(asidePrefix, inc) {
			err = errors.Join(err, os.Rename(path, filepath.Join(dir, recordsName)))
		} else if strings.HasPrefix(f.Name(), asidePrefix) {
			err = errors.Join(err, removeFile(path))
		}
	}
	return err
}

// leaveWholeWindows replaces the records of a closed ledger by those that earlier versions read.
func (l *ledger) leaveWholeWindows(dir, boot string) error {
	var sums []restoredWindow
	for i := range l.shards {
		sh := &l.shards[i]
		sh.mu.Lock()
		sh.all(func(b *bucket) { sums = l.appendWholeWindows(sums, b) })
		sh.mu.Unlock()
	}
	path := filepath.Join(dir, recordsName)
	if err := removeFile(path + ".new"); err != nil {
		return err
	}
	words, unmap, err := mapFile(path+".new", recordBytes(len(sums)))
	if err != nil {
		return err
	}
	newRecords(words, len(sums), boot, l.lostThrough).takeOver(sums)
	if err := errors.Join(unmap(), os.Rename(path, filepath.Join(dir, fmt.Sprint(asidePrefix, l.inc))), syncDir(dir)); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

func (l *ledger) appendWholeWindows(sums []restoredWindow, b *bucket) []restoredWindow {
	g, from := b.grid(), len(sums)
	if _, calendar := b.span.calendar(); calendar || g.length() < recordedMillis {
		return sums
	}
	for i := range b.wins {
		w := &b.wins[i]
		n := w.n / g.parts
		if !slices.ContainsFunc(sums[from:], func(s restoredWindow) bool { return s.n == n }) {
			// Parts that were dropped have left the window.
			lost := w.lost || g.parts > 1 && l.lostFor(&view{}, b, g.at(l.times.Load().ms)) > 0
			sums = append(sums, restoredWindow{id: b.id, span: b.span, alg: b.alg, cell: b.cell, n: n, lost: lost})
		}
		sum := &sums[len(sums)-1]
		sum.ceiling, sum.received = sum.ceiling+w.used+w.given, sum.received+w.received
	}
	return sums
}
