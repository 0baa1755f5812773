package gateway

import (
	"testing"
	"time"
)

func TestLead_EndsOnlyClientsBelowTheLowestSpeed(t *testing.T) {
	const first, most, total = 10 * time.Second, 30 * time.Second, time.Hour
	perPiece := func(rate time.Duration) time.Duration { return pieceSize * time.Second / rate }
	for name, tt := range map[string]struct {
		buffered, burst int           // how many pieces are taken at once: at the start, and between the waits
		size            int           // of a piece
		quiet, wait     time.Duration // for the upstream before each piece, and for the client after each burst
		cutAt           time.Duration // zero for never
	}{
		"50 KB a second":               {burst: 1, size: pieceSize, wait: perPiece(50_000)},
		"the lowest speed":             {burst: 1, size: pieceSize, wait: time.Second},
		"curl --limit-rate 500k":       {burst: 320, size: pieceSize, wait: 320 * perPiece(500<<10)},
		"a slow upstream, a busy node": {burst: 1, size: 10, quiet: time.Second, wait: 100 * time.Millisecond},
		"half the lowest speed":        {burst: 1, size: pieceSize, wait: 2 * time.Second, cutAt: 21 * time.Second},
		"a stop":                       {burst: 1, size: pieceSize, wait: total, cutAt: first + time.Second},
		"a stop after a gigabyte":      {buffered: 32 << 10, burst: 1, size: pieceSize, wait: total, cutAt: most},
		"a trickle after a gigabyte":   {buffered: 32 << 10, burst: 1, size: pieceSize, wait: 8 * time.Second, cutAt: 34 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Unix(1, 0)
			now, l := began, lead{left: first, most: most, since: began}
			var got time.Duration
			for piece := 1; got == 0 && now.Sub(began) < total; piece++ {
				now = now.Add(tt.quiet)
				allowed := l.beginWrite(tt.size, now)
				if piece > tt.buffered && piece%tt.burst == 0 {
					if tt.wait > allowed {
						got = now.Add(allowed).Sub(began)
					}
					now = now.Add(tt.wait)
				}
				l.endWrite(now)
			}
			if got != tt.cutAt {
				t.Errorf("the client is cut after %v, want %v", got, tt.cutAt)
			}
		})
	}
}
