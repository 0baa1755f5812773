package tomlfile

import (
	"reflect"
	"strconv"
	"strings"
)

// Level returns the highest level among the settings of the struct table that count, and at least 1. counts gets keys such as
// "routes[0].rules[1].cost", and whether the value is zero or has no entries.
//
// A field states its level with a tag such as level:"6". With level:"4,nonempty", an empty value never counts.
func Level(table any, counts func(key string, empty bool) bool) uint64 {
	level := uint64(1)
	var walk func(key string, v reflect.Value)
	walk = func(key string, v reflect.Value) {
		if isLeaf(v) {
			return
		}
		if v.Kind() == reflect.Struct {
			for _, field := range reflect.VisibleFields(v.Type()) {
				number, nonempty := strings.CutSuffix(field.Tag.Get("level"), ",nonempty")
				need, err := strconv.ParseUint(number, 10, 64)
				if err != nil {
					continue // the setting does not change live
				}
				empty := isEmpty(v.FieldByIndex(field.Index))
				excused := nonempty && empty
				if need > level && !excused && counts(Join(key, field.Tag.Get("toml")), empty) {
					level = need
				}
			}
		}
		for key, part := range parts(key, v) {
			walk(key, part)
		}
	}
	walk("", reflect.ValueOf(table))
	return level
}

func isEmpty(v reflect.Value) bool {
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return v.IsZero()
}
