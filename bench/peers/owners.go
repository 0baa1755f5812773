package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"sluice/bench/local"
)

// The limits that the owners of most rows have.
const (
	ownerRate    = "1000/minute"
	ownerQuota   = "100000/month"
	ownerBalance = "100000/" + local.Balance
)

// freeTier is a quota so small that a node's allowance is one unit. Almost every request then causes an item in the Raft log.
const freeTier = "100/day"

// ownerScript is like checkScript, but counts the request under each limit of the key's owner. A balance is a counter that never
// expires. As in Sluice, a refused request spends nothing. It is counted and taken back, so that an admitted one needs fewer calls.
// The script names the counters itself, which only a single Redis allows. Redis Cluster would need a second round trip.
// With perKey it also counts the key's own rate and its usage, as Sluice always does.
func ownerScript(limits []local.Limit, perKey bool) *redis.Script {
	var count, undo strings.Builder
	var fields, usage string
	if perKey {
		fields = ", 'limit', 'window'"
		count.WriteString("used = redis.call('INCR', KEYS[2])\nleft = tonumber(key[5]) - used\n")
		count.WriteString("if used == 1 then redis.call('EXPIRE', KEYS[2], key[6]) end\n")
		undo.WriteString("redis.call('DECR', KEYS[2])\n")
		usage = "redis.call('HINCRBY', 'usage:' .. key[1], left < 0 and 'refused' or 'admitted', '1')"
	}
	for _, l := range limits {
		counter := "'" + l.Per + ":' .. key[4]"
		fmt.Fprintf(&count, "used = redis.call('INCR', %s)\nleft = math.min(left, %d - used)\n", counter, l.Units)
		if l.Window() > 0 {
			fmt.Fprintf(&count, "if used == 1 then redis.call('EXPIRE', %s, %.0f) end\n", counter, l.Window().Seconds())
		}
		fmt.Fprintf(&undo, "redis.call('DECR', %s)\n", counter)
	}
	return redis.NewScript(fmt.Sprintf(`
local key = redis.call('HMGET', KEYS[1], 'id', 'organization', 'scopes', 'owner'%s)
if not key[1] then return false end
local left, used = %d, 0
%s
if left < 0 then %s end
%s
return {key[1], key[2], key[3], left}`, fields, manyLimit, &count, &undo, usage))
}

// redisWithOwners starts Redis with the plan's number of keys. Each key has its own owner, who has the plan's limits.
func redisWithOwners(ctx context.Context, p *plan, dir string) (*server, error) {
	s, err := startRedisWith(ctx, p, dir, "-keys", strconv.Itoa(p.keys), "-owner-limits", p.ownerLimits)
	if err != nil {
		return nil, err
	}
	return s.withLoop(ctx, p, verifyLoop(s), p.keys)
}

// redisWithSamePromises is like redisWithOwners, but promises what three nodes of Sluice do. The counts survive a restart and the
// loss of a machine, and each key has its own rate and a count of usage. No request waits for a disk or a replica.
func redisWithSamePromises(ctx context.Context, p *plan, dir string) (*server, error) {
	flags := []string{"-keys", strconv.Itoa(p.keys), "-owner-limits", p.ownerLimits, "-per-key"}
	s, err := redisSetup{machines: 3, durable: true, frontFlags: flags}.start(ctx, p, dir)
	if err != nil {
		return nil, err
	}
	return s.withLoop(ctx, p, verifyLoop(s), p.keys)
}

// clusterWithOwners starts Sluice with the same keys and owners as redisWithOwners.
func clusterWithOwners(nodes int, ownerLimits string) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		s, err := startWithOwners(ctx, p, dir, nodes, ownerLimits)
		if err != nil {
			return nil, err
		}
		return s.withLoop(ctx, p, verifyLoop(s), p.keys)
	}
}

// startWithOwners starts a cluster in which each key has its own owner with these limits. It sends no check.
func startWithOwners(ctx context.Context, p *plan, dir string, nodes int, ownerLimits string) (*server, error) {
	limits, err := local.ParseLimits(ownerLimits)
	if err != nil {
		return nil, err
	}
	return startWithKeys(ctx, p, dir, local.ClusterConfig{Nodes: nodes, Keys: p.keys * (1 + len(limits)), Owners: true}, limits)
}
