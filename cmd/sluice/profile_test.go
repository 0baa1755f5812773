package main

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
)

// profileStrings returns the string table of a profile: field 6 in profile.proto.
func profileStrings(t *testing.T, path string) (table []string) {
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	unpacked, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(unpacked)
	if err != nil {
		t.Fatal(err)
	}
	for len(data) > 0 {
		number, _, length := protowire.ConsumeField(data)
		if length < 0 {
			t.Fatal(protowire.ParseError(length))
		}
		if number == 6 {
			text, _ := protowire.ConsumeString(data[protowire.SizeTag(number):])
			table = append(table, text)
		}
		data = data[length:]
	}
	return table
}

func TestProfile_FitsReleaseBuilds(t *testing.T) {
	t.Parallel()
	table := profileStrings(t, "../../deploy/cpu.pprof")
	if i := slices.IndexFunc(table, filepath.IsAbs); i >= 0 {
		t.Errorf("the profile has the path %q of the machine that recorded it", table[i])
	}
	for _, part := range []string{"sluice/authapi/edge/verify.go", "sluice/authapi/gateway/proxy.go", "sluice/limiter/quotas_take.go", "crypto/tls/conn.go"} {
		if !slices.Contains(table, part) {
			t.Errorf("the profile has no sample in %s: record it again with deploy/profile", part)
		}
	}
	if _, err := os.Stat("default.pgo"); err == nil {
		t.Error("with default.pgo, `go run` and `go test` would each compile everything")
	}
}
