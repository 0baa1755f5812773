package conn

import "time"

const (
	// lateTimer is the delay from which a timer shows that the process has stood still.
	lateTimer = 100 * time.Millisecond
	// afterPause is how long a connection then gets for a request that has come meanwhile.
	afterPause = time.Second
)

// excusePause postpones a deadline that has passed while the process stood still. It is for a connection that waits for a request.
// The client may have sent one in time, but Go reports the timeout first, and the close would reset that request.
func (d *deadline) excusePause() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.want.IsZero() && time.Since(d.want) > lateTimer {
		d.want = time.Now().Add(afterPause)
	}
}
