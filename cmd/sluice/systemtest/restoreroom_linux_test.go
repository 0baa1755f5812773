package systemtest

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

const criticalBytes = 64 << 20

// smallDisk is a data directory on a tmpfs.
type smallDisk string

// startOnSmallDisk starts a cluster whose last node has such a disk.
func startOnSmallDisk(t *testing.T, nodes int) (harness.Control, smallDisk) {
	c := harness.NewInitCluster(t, fmt.Sprint("SLUICE_STORAGE__CRITICAL_FREE_BYTES=", criticalBytes), fmt.Sprint("SLUICE_STORAGE__LOW_FREE_BYTES=", criticalBytes),
		"SLUICE_STORAGE__CRITICAL_FREE_PERCENT=0", "SLUICE_STORAGE__LOW_FREE_PERCENT=0")
	folders := c.InitFolders(t, nodes)
	dir := filepath.Join(folders[nodes-1], "data")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2g,mode=0700"); err != nil {
		t.Skipf("this user cannot mount a disk: %v", err)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	for _, folder := range folders {
		c.StartFolder(t, folder)
	}
	for node := range nodes {
		c.WaitReadyz(t, 1+node, 3*harness.ReadyWithin)
	}
	return harness.Control{Cluster: c, T: t}, smallDisk(dir)
}

// leave resizes the disk, so that it has so many bytes free above the critical threshold.
func (d smallDisk) leave(t *testing.T, bytes int64) {
	var fs syscall.Statfs_t
	if err := syscall.Statfs(string(d), &fs); err != nil {
		t.Fatal(err)
	}
	size := int64(fs.Blocks-fs.Bfree)*fs.Bsize + criticalBytes + bytes
	if err := syscall.Mount("", string(d), "", syscall.MS_REMOUNT, fmt.Sprint("size=", size)); err != nil {
		t.Fatal(err)
	}
}

// largeBackup stores keys with random metadata, and returns a backup of about 100 MiB.
func largeBackup(t *testing.T, c harness.Control) (file string, size int64) {
	c.CreateKey(t, "first")
	org := harness.Response{Body: []byte(c.Operate(t, 1, "org", "show", "default", "--output", "json"))}.Field(t, "id")
	random, noise := rand.NewChaCha8([32]byte{}), make([]byte, 250)
	var lines strings.Builder
	for i := range 4000 {
		var metadata []string
		for field := range 50 {
			random.Read(noise)
			metadata = append(metadata, fmt.Sprintf(`"f%d":%q`, field, hex.EncodeToString(noise)))
		}
		fmt.Fprintf(&lines, `{"type":"api_key","name":"k","organization_id":%q,"key":"old_%040d","metadata":{%s}}`+"\n", org, i, strings.Join(metadata, ","))
	}
	file = filepath.Join(t.TempDir(), "backup")
	harness.WriteExample(t, file+".ndjson", lines.String())
	for _, args := range [][]string{{"import", file + ".ndjson"}, {"backup", file}} {
		if _, said, err := c.Command(t, 1, args...); err != nil { // on a busy machine, these take longer than Operate waits
			t.Fatalf("%s: %v: %s", args[0], err, said)
		}
	}
	info, err := os.Stat(file)
	if err != nil {
		t.Fatal(err)
	}
	return file, info.Size()
}

// TestRestore_WithTenAmountsOfSpace_Long tells by a key that is newer than the backup whether a restore has taken effect.
func TestRestore_WithTenAmountsOfSpace_Long(t *testing.T) {
	longtest.Skip(t)
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			c, disk := startOnSmallDisk(t, nodes)
			file, size := largeBackup(t, c)
			outcomes := map[string]int{}
			for _, percent := range []int64{1, 50, 105, 130, 190, 230, 305, 350, 600, 800} {
				marker := harness.Unique("marker")
				c.CreateKey(t, marker)
				disk.leave(t, size*percent/100)
				_, said, err := c.Command(t, 1, "restore", file, "--force", "--yes-replace", c.ClusterID(1))
				outcome := "restored"
				switch {
				case err != nil && strings.Contains(said, "nothing was changed") && strings.Contains(said, "of disk space"):
					outcome = "refused"
				case err != nil:
					t.Fatalf("%d%%: %v: %s", percent, err, said)
				case strings.Contains(said, "until you free some"):
					outcome = "warned"
				}
				outcomes[outcome]++
				agrees := func() error {
					_, _, alive := c.Command(t, nodes, "key", "show", "first")
					if _, said, err := c.Command(t, nodes, "key", "show", marker); alive != nil || (err == nil) != (outcome == "refused") {
						return fmt.Errorf("%d%%, %s: the first key: %v; the newest: %v, %s", percent, outcome, alive, err, said)
					}
					return nil
				}
				if outcome == "warned" { // the warning says what the node may need, so it can still have enough
					harness.Eventually(t, 6*harness.ReadyWithin, "the node has restored, or the status names its disk", func() error {
						status, _, _ := c.Command(t, 1, "cluster", "status")
						if strings.Contains(status, "free space if it is full") {
							outcomes["named"]++
							return nil
						}
						return agrees()
					})
				}
				disk.leave(t, 10*size)
				harness.Eventually(t, 6*harness.ReadyWithin, "the node with the small disk agrees", agrees)
				c.WaitReadyz(t, nodes, 3*harness.ReadyWithin) // nothing restarts a node that has crashed
			}
			if t.Log(size, outcomes); outcomes["restored"] < 2 || outcomes[map[int]string{1: "refused", 3: "warned"}[nodes]] < 6 ||
				nodes == 3 && outcomes["named"] < 2 {
				t.Errorf("got %v, want a restore with enough space, and clear words without it", outcomes)
			}
		})
	}
}
