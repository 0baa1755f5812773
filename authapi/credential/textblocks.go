package credential

import "strings"

// blockBytes is the size of a block. It is small, because whoever keeps a key's id keeps its whole block.
const blockBytes = 2 << 10

// textBlocks allocates strings side by side in blocks. If each of a million keys had its own allocation, the garbage collector would
// miss the processor's cache for each, in every cycle. The zero value is ready for use.
type textBlocks struct{ last strings.Builder }

// add returns a copy of text, or a long text itself. Later calls only append to its block, so it never changes.
func (b *textBlocks) add(text string) string {
	if len(text) > blockBytes/4 { // it would leave too much of a block unused
		return text
	}
	if b.last.Cap()-b.last.Len() < len(text) {
		b.last.Reset()
		b.last.Grow(blockBytes)
	}
	b.last.WriteString(text)
	return b.last.String()[b.last.Len()-len(text):]
}
