package upgrade

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

const releases = "testdata/releases"

// previousCommit is the release before this one.
func previousCommit(t *testing.T) string {
	t.Helper()
	return strings.TrimSpace(string(harness.ReadFile(t, filepath.Join(releases, "previous"))))
}

// previousRelease is the name of that release's files.
func previousRelease(t *testing.T) string {
	t.Helper()
	return previousCommit(t)[:7]
}

// previousBinary is [harness.BinaryOf] for the release before this one.
func previousBinary(t *testing.T) string {
	t.Helper()
	return harness.BinaryOf(t, previousCommit(t))
}

// readGzip returns the uncompressed content of a file.
func readGzip(t *testing.T, path string) []byte {
	t.Helper()
	unzipped, err := gzip.NewReader(bytes.NewReader(harness.ReadFile(t, path)))
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(unzipped)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// allReleases returns the names of the releases that have an archive.
func allReleases(t *testing.T) (names []string) {
	t.Helper()
	archives, err := filepath.Glob(filepath.Join(releases, "*.tar.gz"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no archives: %v", err)
	}
	for _, path := range archives {
		names = append(names, strings.TrimSuffix(filepath.Base(path), ".tar.gz"))
	}
	return names
}

// releaseData describes a release's archive.
type releaseData struct {
	Level   uint64
	Live    string `json:"live_key"`
	Revoked string `json:"revoked_key"`
	Child   string `json:"child_key"` // made by the revoked one; "": none

	// At is when a cluster of three was made. Its quota has admitted Spent, and must still admit LeastLeft.
	At        time.Time
	Spent     int `json:"spent"`
	LeastLeft int `json:"least_left"`

	// An archive has those of these parts that it was made with, or has taken over from its predecessor.
	Others []string    `json:"other_keys"`
	Sold   *soldData   `json:"sold"`   // nil below level 5
	Level6 *level6Data `json:"level6"` // nil below level 6
	Level7 *level7Data `json:"level7"` // nil below level 7
	Level8 *level8Data `json:"level8"` // nil below level 8
	Level9 *level9Data `json:"level9"` // nil below level 9

	Level10 *level10Data `json:"level10"` // nil below level 10
	Level11 *level11Data `json:"level11"` // nil below level 11
	Level12 *level12Data `json:"level12"` // nil below level 12
	Level13 *level13Data `json:"level13"` // nil below level 13
	Level14 *level14Data `json:"level14"` // nil below level 14
	Level15 *level15Data `json:"level15"` // nil below level 15
}

func readRelease(t *testing.T, name string) (data releaseData) {
	t.Helper()
	if err := json.Unmarshal(harness.ReadFile(t, filepath.Join(releases, name+".json")), &data); err != nil {
		t.Fatal(err)
	}
	return data
}
