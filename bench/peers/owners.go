package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"sluice/bench/internal/local"
)

// ownerScript is like checkScript, but counts the request under each limit of the key's owner. A balance is a counter that never
// expires. As in Sluice, a refused request spends nothing. It is counted and taken back, so that an admitted one needs fewer calls.
// The script names the counters itself, which only a single Redis allows. Redis Cluster would need a second round trip.
func ownerScript(limits []local.Limit) *redis.Script {
	var count, undo strings.Builder
	for _, l := range limits {
		counter := "'" + l.Per + ":' .. key[4]"
		fmt.Fprintf(&count, "used = redis.call('INCR', %s)\nleft = math.min(left, %d - used)\n", counter, l.Units)
		if l.Window() > 0 {
			fmt.Fprintf(&count, "if used == 1 then redis.call('EXPIRE', %s, %.0f) end\n", counter, l.Window().Seconds())
		}
		fmt.Fprintf(&undo, "redis.call('DECR', %s)\n", counter)
	}
	return redis.NewScript(fmt.Sprintf(`
local key = redis.call('HMGET', KEYS[1], 'id', 'organization', 'scopes', 'owner')
if not key[1] then return false end
local left, used = %d, 0
%s
if left < 0 then %s end
return {key[1], key[2], key[3], left}`, manyLimit, &count, &undo))
}

// redisWithOwners starts Redis with the plan's number of keys. Each key has its own owner, who has the plan's limits.
func redisWithOwners(ctx context.Context, p *plan, dir string) (*server, error) {
	s, err := startRedisWith(ctx, p, dir, "-keys", strconv.Itoa(p.keys), "-owner-limits", p.ownerLimits)
	if err != nil {
		return nil, err
	}
	return s.withLoop(ctx, p, verifyLoop(s), p.keys)
}

// clusterWithOwners starts Sluice with the same keys, owners and limits as redisWithOwners.
func clusterWithOwners(nodes int) func(context.Context, *plan, string) (*server, error) {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		limits, err := local.ParseLimits(p.ownerLimits)
		if err != nil {
			return nil, err
		}
		return startWithKeys(ctx, p, dir, local.ClusterConfig{Nodes: nodes, Keys: p.keys * (1 + len(limits)), Owners: true}, limits)
	}
}
