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

func TestAbout_EndsEarlyOnlyToShareAWakeUp(t *testing.T) {
	for asked, want := range map[time.Duration]time.Duration{0: 0, 749: 749, 750: 750, 770: 750, 800: 750, 801: 801} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if got := (<-About(asked * time.Millisecond)).Sub(began); got != want*time.Millisecond {
				t.Errorf("%d ms: ended after %v, want %d ms", asked, got, want)
			}
		})
	}
}
