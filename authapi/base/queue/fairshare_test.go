package queue

import (
	"fmt"
	"testing"
)

// Customers that take whatever they get leave a place for the next one.
func TestFairShare(t *testing.T) {
	t.Parallel()
	p := NewFairShare(256, 0)
	greedy := func(customer string) (n int) {
		for p.Take(customer) {
			n++
		}
		return n
	}
	if n := greedy("first"); n < 24 || n > 256/8 {
		t.Errorf("the first customer has %d of 256 places", n)
	}
	for i := range 30 {
		if n := greedy(fmt.Sprint("other", i)); n == 0 {
			t.Fatalf("no place is left for customer %d", i+2)
		}
	}
	p.GiveBack("first")
	if !p.Take("last") {
		t.Error("no place after one came back")
	}
	few := NewFairShare(1, 0)
	if !few.Take("a") || few.Take("b") {
		t.Error("of one place not exactly one was taken")
	}
	if few.GiveBack("a"); !few.Take("b") {
		t.Error("the one place did not come back")
	}
	bounded := NewFairShare(1000, 2)
	if first, second, third := bounded.Take("a"), bounded.Take("a"), bounded.Take("a"); !first || !second || third {
		t.Error("a customer has not exactly the most that it may have")
	}
}
