package queue

// partOfFree says how much of what is free one customer may have: an eighth.
const partOfFree = 8

// FairShare shares a fixed number of places among customers, so that none of them can keep the others out. Each may have one place
// if there is any, and more as long as it has less than an eighth of what is free. So a single customer gets a ninth of all
// places, and dozens of customers that take whatever they get leave a place for the next one. It is not safe for concurrent use.
type FairShare struct {
	places  int            // capacity
	maxEach int            // maximum for one customer; 0: no such bound
	total   int            // places taken
	of      map[string]int // places taken, by customer
}

// Take gives a customer a place, and reports whether there was one.
func (f *FairShare) Take(customer string) bool {
	own, free := f.of[customer], f.places-f.total
	if free <= 0 || own > 0 && own*partOfFree >= free || f.maxEach > 0 && own >= f.maxEach {
		return false
	}
	if f.of == nil {
		f.of = make(map[string]int)
	}
	f.of[customer]++
	f.total++
	return true
}

// GiveBack frees a place that a customer has.
func (f *FairShare) GiveBack(customer string) {
	f.total--
	if f.of[customer]--; f.of[customer] == 0 {
		delete(f.of, customer)
	}
}

// Clear frees all places.
func (f *FairShare) Clear() {
	f.total = 0
	clear(f.of)
}

// NewFairShare returns the given number of free places. One customer may have at most maxEach of them; 0 means no such bound.
func NewFairShare(places, maxEach int) FairShare { return FairShare{places: places, maxEach: maxEach} }
