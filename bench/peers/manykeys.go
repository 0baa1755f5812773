package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strconv"

	"github.com/redis/go-redis/v9"
	"github.com/valyala/fasthttp"

	"sluice/bench/apiclient"
	"sluice/bench/floor"
	"sluice/bench/local"
)

// manyLimit is the limit of each stored key. It is what local.Settings gives Sluice's keys.
const manyLimit = 1_000_000_000

// checkScript looks a key up and counts the request, in one round trip. KEYS are the key's record and its counter. It counts
// in a fixed window, which is the cheapest limit that Redis can keep.
var checkScript = redis.NewScript(`
local key = redis.call('HMGET', KEYS[1], 'id', 'organization', 'scopes', 'limit', 'window')
if not key[1] then return false end
local used = redis.call('INCR', KEYS[2])
if used == 1 then redis.call('EXPIRE', KEYS[2], key[5]) end
return {key[1], key[2], key[3], tonumber(key[4]) - used}`)

// redisNames returns the names of a key's record and of its counter. Like Sluice, Redis gets only the hash of the secret.
func redisNames(secret []byte) []string {
	hash := sha256.Sum256(secret)
	return []string{"key:" + string(hash[:]), "used:" + string(hash[:])}
}

// storeKeys stores the records of the first n keys of local.AppendKey.
func storeKeys(ctx context.Context, client *redis.Client, n, limit, window int) error {
	pipe := client.Pipeline()
	for i := range n {
		pipe.HSet(ctx, redisNames(local.AppendKey(nil, i))[0], "id", fmt.Sprintf("key_%026d", i), "organization", fmt.Sprintf("org_%026d", 0),
			"scopes", "events:read limits:check", "limit", limit, "window", window, "owner", "cus_"+strconv.Itoa(i))
		if pipe.Len() == 1000 || i == n-1 {
			if _, err := pipe.Exec(ctx); err != nil {
				return fmt.Errorf("store keys: %w", err)
			}
		}
	}
	return nil
}

// checkStoredKey answers a forward-auth check from Redis: 401 for an unknown key, 429 above its limit, otherwise 200.
func checkStoredKey(ctx context.Context, client *redis.Client, script *redis.Script, c *fasthttp.RequestCtx) {
	found, err := script.Run(ctx, client, redisNames(c.Request.Header.Peek("X-API-Key"))).Slice()
	if errors.Is(err, redis.Nil) {
		c.SetStatusCode(fasthttp.StatusUnauthorized)
		return
	}
	if err != nil {
		c.SetStatusCode(fasthttp.StatusServiceUnavailable)
		return
	}
	floor.Handle(c)
	for i, name := range [...]string{"X-Auth-Key", "X-Auth-Organization", "X-Auth-Scopes"} {
		value, _ := found[i].(string)
		c.Response.Header.Set(name, value)
	}
	remaining, _ := found[3].(int64)
	c.Response.Header.Set("X-RateLimit-Remaining", strconv.FormatInt(max(remaining, 0), 10))
	if remaining < 0 {
		c.SetStatusCode(fasthttp.StatusTooManyRequests)
	}
}

// redisWithKeys starts Redis with the plan's number of keys, behind a front that looks them up.
func redisWithKeys(ctx context.Context, p *plan, dir string) (*server, error) {
	s, err := startRedisWith(ctx, p, dir, "-keys", strconv.Itoa(p.keys))
	if err != nil {
		return nil, err
	}
	return s.withLoop(ctx, p, verifyLoop(s), p.keys)
}

// clusterWithKeys starts Sluice with the plan's number of keys, and further settings as NAME=VALUE.
func clusterWithKeys(nodes int, variables ...string) starter {
	return func(ctx context.Context, p *plan, dir string) (*server, error) {
		s, err := startWithKeys(ctx, p, dir, local.ClusterConfig{Nodes: nodes, Keys: p.keys, Variables: variables}, nil)
		if err != nil {
			return nil, err
		}
		return s.withLoop(ctx, p, verifyLoop(s), p.keys)
	}
}

// startWithKeys starts a cluster, imports the plan's number of keys, and gives their owners these limits.
func startWithKeys(ctx context.Context, p *plan, dir string, cfg local.ClusterConfig, limits []local.Limit) (*server, error) {
	s, err := startConfigured(ctx, p, dir, cfg)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(s.cluster.ImportKeys(ctx, p.keys), s.cluster.LimitOwners(ctx, limits), s.cluster.AwaitIdle(ctx)); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func verifyLoop(s *server) local.Loop {
	return local.Loop{Targets: s.targets, Request: local.Get(apiclient.CredentialCheck, "X-API-Key", local.AppendKey)}
}
