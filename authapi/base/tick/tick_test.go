package tick

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestNext_WakesLoopsTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := time.Now().Add(time.Second)
		slow := Next(time.Second)
		time.Sleep(777 * time.Millisecond)
		if a, b := <-Next(250*time.Millisecond), <-slow; !a.Equal(want) || !b.Equal(want) {
			t.Errorf("woke at %v and %v, want %v", a, b, want)
		}
	})
}
