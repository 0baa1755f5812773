package quota

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"sluice/limiter/internal/rule"
)

// listedValues returns a zero value of each type that fields.go lists.
func listedValues() []any {
	return []any{new(Book), new(Record), new(Sync), new(Item), new(Label), new(Period), new(Tenant)}
}

// randomize sets each field, at any depth, with the probability share.
func randomize(v reflect.Value, random *rand.Rand, share float64) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() && random.Float64() < share {
				randomize(v.Field(i), random, share)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		randomize(v.Elem(), random, share)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), random.IntN(3), 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			randomize(v.Index(i), random, share)
		}
	case reflect.String:
		v.SetString(strings.Repeat("ü", random.IntN(20)))
	case reflect.Bool:
		v.SetBool(true)
	default:
		// Half of the numbers lie where the encoded size changes.
		n := []uint64{24, 1 << 8, 1 << 16, 1 << 32, 1 << 63}[random.IntN(5)] - random.Uint64N(2)
		if random.IntN(2) == 0 {
			n = random.Uint64() >> random.IntN(64)
		}
		if v.CanUint() {
			v.SetUint(n)
		} else {
			v.SetInt(int64(n) ^ -random.Int64N(2))
		}
	}
}

// checkDecoding fails if a reader accepts bytes that the library refuses or reads differently. It reports whether they were accepted.
func checkDecoding(t *testing.T, like any, data []byte) bool {
	t.Helper()
	kind := reflect.TypeOf(like).Elem()
	got, want := reflect.New(kind).Interface(), reflect.New(kind).Interface()
	seed := uint64(len(data))
	randomize(reflect.ValueOf(got).Elem(), rand.New(rand.NewPCG(seed, 3)), float64(seed%3)/2) // nothing of this may remain
	r := reader{data: data}
	if !r.all(got) {
		return false
	}
	if err := decoder.Unmarshal(data, want); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%x is decoded as %+v; the library gives %+v, %v", data, got, want, err)
	}
	return true
}

// Earlier versions use only the library, and replicas must have equal bytes.
func TestCodec_AgreesWithTheLibrary(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 500 {
		for _, v := range listedValues() {
			randomize(reflect.ValueOf(v).Elem(), random, float64(round%5)/4)
			want, err := encoder.Marshal(v)
			if got := Encode(v); err != nil || !bytes.Equal(got, want) {
				t.Fatalf("fields.go differs from the cbor tags of %T: got %x, want %x, %v", v, got, want, err)
			}
			if !checkDecoding(t, v, want) {
				t.Fatalf("%T: %x is left to the library", v, want)
			}
			for range 10 {
				damaged, at := bytes.Clone(want), random.IntN(len(want))
				damaged[at] = byte(random.Uint32())
				checkDecoding(t, v, damaged)
				checkDecoding(t, v, want[:at])
			}
		}
	}
}

func FuzzCodec(f *testing.F) {
	for _, v := range listedValues() {
		randomize(reflect.ValueOf(v).Elem(), rand.New(rand.NewPCG(1, 2)), 1)
		f.Add(Encode(v))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, v := range listedValues() {
			checkDecoding(t, v, data)
		}
	})
}

func TestDecodeInto_ReusesTheRecord(t *testing.T) {
	r := &Record{Since: 1, Spent: []int64{5}, Allowances: make([]Allowance, 3), Label: &Label{Plan: "pro"}, Balance: new(Balance)}
	value := Encode(r)
	allocations := testing.AllocsPerRun(10, func() {
		if err := DecodeInto(r, value); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 0 {
		t.Errorf("got %v allocations", allocations)
	}
	if err := DecodeInto(r, nil); err != nil || !reflect.DeepEqual(r, new(Record)) {
		t.Errorf("a deleted record is decoded as %+v, %v", r, err)
	}
}

func TestDecodeUnnamed_LeavesOutOnlyTheNames(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	got := new(Record) // each round overwrites the previous one
	for round := range 500 {
		r := new(Record)
		randomize(reflect.ValueOf(r).Elem(), random, float64(round%5)/4)
		value := Encode(r)
		if round%2 == 0 && value[0] < cborMap|24 { // a map of indefinite length, which only the library reads
			value = append(value, 0xff)
			value[0] = cborMap | cborLowBits
		}
		want := new(Record)
		if err := decoder.Unmarshal(value, want); err != nil {
			t.Fatal(err)
		}
		if want.Label != nil {
			want.Label.Policy.Name = ""
			want.Label.Subject = rule.Subject{}
		}
		if err := got.DecodeUnnamed(value); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x is decoded as %+v, %v; want %+v", value, got, err, want)
		}
	}
}

func TestDecodeUnnamed_AllocatesNoName(t *testing.T) {
	r := &Record{Since: 1, Label: &Label{Policy: rule.QuotaPolicy{Name: "free"}, Subject: rule.Subject{Owner: "acme"}, Plan: "pro"}}
	value := Encode(r)
	allocations := testing.AllocsPerRun(10, func() {
		if err := r.DecodeUnnamed(value); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 0 {
		t.Errorf("got %v allocations", allocations)
	}
}
