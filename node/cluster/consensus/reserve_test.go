package consensus

import (
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"testing"

	"sluice/node/cluster/peer"
)

// Output that asks before each write fills its volume as far as it may. The node's volumes never become low by that.
func TestOptionalRoom_KeepsTheReserve(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		config := StorageSettings{
			LowFreeBytes: r.Int64N(3) << 30, LowFreePercent: r.IntN(3) * 5,
			CriticalFreeBytes: 256 << 20, CriticalFreePercent: r.IntN(2) * 4,
		}
		size := (10 + r.Int64N(500)) << 30
		low, critical := config.Thresholds(size)
		reserve := 2 * max(low, critical)
		// The directories lie on two disks. The output lies on the first, which is nearly full.
		free := [2]int64{reserve + r.Int64N(1<<30), size}
		disk := map[string]int{"raft": r.IntN(2), "state": r.IntN(2), "logs": 0}
		shared := disk["raft"] == 0 || disk["state"] == 0
		if !shared && r.IntN(2) == 0 {
			free = [2]int64{reserve / 2, reserve - 1}
		}
		if r.IntN(2) == 0 { // otherwise the file was rotated away
			disk["logs/access.log"] = 0
		}
		disks := NewDisks(config, func(path string) (DiskSpace, error) {
			at, found := disk[path]
			if !found {
				return DiskSpace{}, fs.ErrNotExist
			}
			return DiskSpace{Free: free[at], Size: size, Inodes: -1}, nil
		}, "raft", "state", "state", slog.New(slog.DiscardHandler))

		piece := 1<<20 + r.Int64N(64<<20)
		for free[0] >= piece && disks.OptionalRoom("logs/access.log", piece) == nil {
			free[0] -= piece
		}
		var want int64 // a separate disk may fill up
		if shared {
			want = reserve
		}
		if free[0] < want || free[0] >= want+piece {
			t.Errorf("seed %d: pieces of %d bytes leave %d free, want %d", seed, piece, free[0], want)
		}
		if v, level := disks.worst(); level != peer.SpaceEnough {
			t.Errorf("seed %d: the volume of %s has the level %v", seed, v.name, level)
		}
	}
}
