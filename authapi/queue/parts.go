package queue

// partOfFree says how much of what is free one customer may have: an eighth.
const partOfFree = 8

// Parts shares a fixed number of places among customers, so that none of them can keep the others out. Each may have one place
// if there is any, and more as long as it has less than an eighth of what is free. So a single customer gets a ninth of all
// places, and dozens of customers that take whatever they get leave a place for the next one. It is not safe for concurrent use.
type Parts struct {
	places int            // capacity
	most   int            // maximum for one customer; 0: no such bound
	total  int            // places taken
	of     map[string]int // places taken, by customer
}

// Take gives a customer a place, and reports whether there was one.
func (p *Parts) Take(customer string) bool {
	own, free := p.of[customer], p.places-p.total
	if free <= 0 || own > 0 && own*partOfFree >= free || p.most > 0 && own >= p.most {
		return false
	}
	if p.of == nil {
		p.of = make(map[string]int)
	}
	p.of[customer]++
	p.total++
	return true
}

// GiveBack frees a place that a customer has.
func (p *Parts) GiveBack(customer string) {
	p.total--
	if p.of[customer]--; p.of[customer] == 0 {
		delete(p.of, customer)
	}
}

// Clear frees all places.
func (p *Parts) Clear() {
	p.total = 0
	clear(p.of)
}

// NewParts returns the given number of free places. One customer may have at most most of them; 0 means no such bound.
func NewParts(places, most int) Parts { return Parts{places: places, most: most} }
