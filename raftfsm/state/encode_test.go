package state_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"testing"

	"sluice/raftfsm/state"
)

// spoil calls try with a command for each field, at any depth, that holds text or a list: the field has text that is not UTF-8, or
// a list that is longer than a command may have, and all others are as fill sets them.
func spoil(root, v reflect.Value, path string, try func(path string, c state.Command)) {
	change := func(to reflect.Value, what string) {
		old := reflect.New(v.Type()).Elem()
		old.Set(v)
		v.Set(to)
		try(path+what, root.Interface().(state.Command))
		v.Set(old)
	}
	switch v.Kind() {
	case reflect.Pointer:
		spoil(root, v.Elem(), path, try)
	case reflect.Struct:
		for i := range v.NumField() {
			spoil(root, v.Field(i), path+"."+v.Type().Field(i).Name, try)
		}
	case reflect.String:
		change(reflect.ValueOf("ses_\xff").Convert(v.Type()), " with a byte that is not text")
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		change(reflect.MakeSlice(v.Type(), 4097, 4097), " with 4097 elements")
		spoil(root, v.Index(0), path+"[0]", try)
	}
}

// One command in the log that does not decode ends the cluster: what Decode refuses must not leave Encode, whoever proposes it.
func TestEncode_RefusesWhatDecodeRefuses(t *testing.T) {
	t.Parallel()
	tried := 0
	for _, sample := range samples {
		root := reflect.New(reflect.TypeOf(sample).Elem()).Elem()
		var n int64
		fill(root, &n)
		spoil(root, root, root.Type().Name(), func(path string, c state.Command) {
			tried++
			if _, err := state.Encode(state.Envelope{Command: c}); !errors.Is(err, state.ErrMalformed) && !errors.Is(err, state.ErrTooLarge) {
				t.Errorf("%s: got %v, want a refusal", path, err)
			}
		})
	}
	if tried < 200 {
		t.Errorf("only %d fields tried", tried)
	}
}

// source gives values that a fuzzer chooses.
type source struct{ data []byte }

func (s *source) next(n int) []byte {
	n = min(n, len(s.data))
	taken := s.data[:n]
	s.data = s.data[n:]
	return taken
}

func (s *source) number() uint64 {
	var whole [8]byte
	copy(whole[:], s.next(8))
	return binary.LittleEndian.Uint64(whole[:])
}

// size is mostly small, and sometimes around the bound of lists.
func (s *source) size() int {
	n := int(append(bytes.Clone(s.next(1)), 0)[0])
	if n >= 250 {
		return 4090 + (n-250)*3
	}
	return n % 8
}

func (s *source) set(v reflect.Value) {
	if len(s.data) == 0 {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if s.size()%2 == 1 {
			v.Set(reflect.New(v.Type().Elem()))
			s.set(v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Tag.Get("cbor") != "-" {
				s.set(v.Field(i))
			}
		}
	case reflect.Slice:
		size := s.size()
		v.Set(reflect.MakeSlice(v.Type(), size, size))
		for i := range size {
			s.set(v.Index(i))
		}
	case reflect.String:
		v.SetString(string(s.next(s.size())))
	case reflect.Bool:
		v.SetBool(s.size()%2 == 1)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(s.number()))
	default:
		v.SetUint(s.number() >> (64 - v.Type().Bits()))
	}
}

// Whatever Encode takes, of any command, Decode takes, and gives the same bytes again.
func FuzzEncode(f *testing.F) {
	for i := range samples {
		f.Add(uint8(i), []byte("\x03some text\x02\x01and more\xff\xfe\x00\x07 of it"))
		f.Add(uint8(i), bytes.Repeat([]byte{5, 'a', 0xc3, 0xa4, 'b', 'c'}, 100))
		f.Add(uint8(i), bytes.Repeat([]byte{252}, 50))
	}
	f.Fuzz(func(t *testing.T, which uint8, data []byte) {
		value := reflect.New(reflect.TypeOf(samples[int(which)%len(samples)]).Elem()).Elem()
		s := source{data: data}
		s.set(value)
		e := state.Envelope{ProposedAt: int64(s.number()), Command: value.Interface().(state.Command)}
		encoded, err := state.Encode(e)
		if err != nil {
			return
		}
		back, err := state.Decode(encoded)
		if err != nil {
			t.Fatalf("encoded %+v does not decode: %v", e, err)
		}
		again, err := state.Encode(back)
		if err != nil || !bytes.Equal(again, encoded) {
			t.Fatalf("%+v comes back as %+v (%v)", e, back, err)
		}
	})
}
