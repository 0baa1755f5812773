package authapi_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/metrics"
	"strings"
	"syscall"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// This file tests that work grows no faster than the input. It makes inputs that are long in two ways at once, and compares the processor
// time of one large input with that of many small ones of the same total size. linear_inputs_test.go has the inputs.

const (
	// pieces is how many small inputs are as long as a large one. Quadratic work makes the large one that many times as expensive.
	pieces = 16
	// greatestRatio is how many times as expensive it may be.
	greatestRatio = 4
	// runs bounds how often a large input is timed. The least time counts, because the machine's load can only add to it.
	runs = 7
	// mostAllocated bounds the bytes that are allocated for each byte of input. Copying is so fast that time shows it only in huge inputs.
	mostAllocated = 300
)

// growth is one way in which an input can be long.
type growth struct {
	at string // the place in a template, such as "<lines>"
	// each is repeated between before and after. A "#" in it stands for a word that differs each time.
	before, each, after string
}

// text returns about size bytes.
func (g growth) text(size int, r *rand.Rand) string {
	const letters, words = 26, 26 * 26 * 26
	b, next := []byte(g.before), r.IntN(words)
	for len(b) < size {
		for _, c := range []byte(g.each) {
			if c != '#' {
				b = append(b, c)
				continue
			}
			next = (next + 1) % words
			b = append(b, byte('A'+next/letters/letters), byte('A'+next/letters%letters), byte('A'+next%letters))
		}
	}
	return string(b) + g.after
}

// reader is something that reads untrusted bytes, with the inputs that it gets.
type reader struct {
	name     string
	template string // an input with places for growths
	growths  []growth
	size     int // the bytes that a large input adds to the template
	// prepare returns a function that sends an input, and returns the status of the response.
	prepare func(input string) (send func() int)
	status  int // of the bare template; it shows that inputs reach the code in question
	// sample is how many pairs of different growths an ordinary run tries; 0 for all.
	sample int
}

// input fills the template with size bytes of one or two growths.
func (rd *reader) input(size int, r *rand.Rand, growths ...growth) string {
	text := rd.template
	for _, g := range growths {
		text = strings.ReplaceAll(text, g.at, g.text(size/len(growths), r)+g.at)
	}
	for _, g := range rd.growths {
		text = strings.ReplaceAll(text, g.at, "")
	}
	return text
}

// cost returns the processor time of sending an input n times. It includes the client and the upstream, which are linear.
func cost(send func() int, n int) time.Duration {
	used := func() time.Duration {
		var usage syscall.Rusage
		syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
		return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	before := used()
	for range n {
		send()
	}
	return used() - before
}

func allocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// combinations returns each growth alone, and n random pairs. If n is 0, it returns all pairs.
func (rd *reader) combinations(r *rand.Rand, n int) [][]growth {
	var alone, pairs [][]growth
	for i, a := range rd.growths {
		alone = append(alone, []growth{a})
		for _, b := range rd.growths[:i] {
			pair := []growth{a, b}
			r.Shuffle(2, func(i, j int) { pair[i], pair[j] = pair[j], pair[i] })
			pairs = append(pairs, pair)
		}
	}
	r.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
	if n > 0 {
		pairs = pairs[:min(n, len(pairs))]
	}
	return append(alone, pairs...)
}

func (rd *reader) check(t *testing.T, seed uint64, sample int) {
	r := rand.New(rand.NewPCG(seed, 0))
	bare := rd.prepare(rd.input(0, r))
	if got := bare(); got != rd.status {
		t.Fatalf("the bare template gets %d, want %d", got, rd.status)
	}
	// Small inputs cost at least as much as the bare template. That settles most cases without sending them.
	least := min(cost(bare, pieces), cost(bare, pieces), cost(bare, pieces))

	var worst time.Duration
	var worstCase string
	for _, growths := range rd.combinations(r, sample) {
		name := fmt.Sprintf("%q", growths)
		sendLarge, sendSmall := rd.prepare(rd.input(rd.size, r, growths...)), rd.prepare(rd.input(rd.size/pieces, r, growths...))
		var status int
		before := allocated()
		large, small := cost(func() int { status = sendLarge(); return status }, 1), least
		if got := (allocated() - before) / uint64(rd.size); got > mostAllocated {
			t.Errorf("seed %d: %s allocates %d bytes for each of its own", seed, name, got)
		}
		if status == 413 || status == 429 || status == 431 || status >= 500 {
			t.Errorf("%s gets %d, so it was not read", name, status)
		}
		for run := 0; run < runs && large > greatestRatio*small; run++ {
			large, small = min(large, cost(sendLarge, 1)), cost(sendSmall, pieces)
		}
		if large > greatestRatio*small {
			t.Errorf("seed %d: %s costs %v with %d bytes, but %v in %d pieces", seed, name, large, rd.size, small, pieces)
		}
		for run := 0; run < runs && large > worst; run++ {
			large = min(large, cost(sendLarge, 1))
		}
		if large > worst {
			worst, worstCase = large, name
		}
	}
	t.Logf("the most expensive input of %d bytes costs %v: %s", rd.size, worst, worstCase)
}

// Processor time is that of the whole process, so these tests must not be parallel.
func TestWork_IsLinear(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the kernel accounts for the time of other running threads late
	for _, rd := range startReaders(t, 16<<10) {
		t.Run(rd.name, func(t *testing.T) { rd.check(t, 1, rd.sample) })
	}
}

// Longer headers than the default show quadratic work that is cheap for each step, such as moving memory.
func TestWork_IsLinearForAllPairs_Long(t *testing.T) {
	longtest.Skip(t)
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for _, rd := range startReaders(t, 64<<10) {
		t.Run(rd.name, func(t *testing.T) { rd.check(t, 2, 0) })
	}
}
