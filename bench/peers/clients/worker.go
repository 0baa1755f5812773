package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/rueidis"

	sluice "sluice/deploy/clients/go"
)

// fixedWindow is the cheapest limiter for Redis. Sluice decides by its default, a sliding window.
const fixedWindow = `local n = redis.call("INCR", KEYS[1])
if n == 1 then redis.call("PEXPIRE", KEYS[1], 60000) end
return {n, redis.call("PTTL", KEYS[1])}`

// caller returns the function that makes the call for the i-th key.
func caller(ctx context.Context, j *job) (func(i int) error, error) {
	names := make([]string, j.Keys)
	for i := range names {
		names[i] = j.Prefix + ":" + strconv.Itoa(i)
	}
	if j.Contender == "redis" {
		option := rueidis.ClientOption{InitAddress: []string{j.Redis}, DisableCache: true, AlwaysPipelining: j.Callers > 1, PipelineMultiplex: -1}
		if j.Authority != "" {
			option.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS13}
		}
		client, err := rueidis.NewClient(option)
		script := rueidis.NewLuaScript(fixedWindow)
		return func(i int) error {
			_, err := script.Exec(ctx, client, names[i:i+1], nil).AsIntSlice()
			return err
		}, err
	}
	client, err := sluice.New(sluice.Config{Nodes: j.Nodes, Key: j.Key})
	if j.Call == "verify" {
		return func(i int) error {
			verdict, err := client.Verify(ctx, sluice.KeyCheck{Credential: j.Credentials[i%len(j.Credentials)]})
			if err == nil && !verdict.Valid {
				return errors.New(verdict.Code)
			}
			return err
		}, err
	}
	return func(i int) error {
		_, err := client.Check(ctx, sluice.LimitCheck{Key: names[i], Limit: int64(j.Limit), WindowSeconds: 60})
		return err
	}, err
}

// runWorker is the application in Go. It times one call in eight.
func runWorker(ctx context.Context, text string) error {
	var j job
	if err := json.Unmarshal([]byte(text), &j); err != nil {
		return err
	}
	call, err := caller(context.WithoutCancel(ctx), &j)
	if err != nil {
		return err
	}
	length := time.Duration(j.Millis) * time.Millisecond
	if _, err := runCallers(&j, call, length/2); err != nil {
		return err
	}
	fmt.Println("warm")
	got, err := runCallers(&j, call, length)
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(got)
}

func runCallers(j *job, call func(int) error, length time.Duration) (got result, err error) {
	var ended atomic.Bool
	time.AfterFunc(length, func() { ended.Store(true) })
	var mu sync.Mutex
	var all []time.Duration
	var callers sync.WaitGroup
	began, cpu := time.Now(), ownCPU()
	for range j.Callers {
		callers.Go(func() {
			var times []time.Duration
			var calls int64
			var failure error
			for ; failure == nil && !ended.Load(); calls++ {
				if calls%8 != 0 {
					failure = call(rand.IntN(j.Keys))
					continue
				}
				sent := time.Now()
				failure = call(rand.IntN(j.Keys))
				times = append(times, time.Since(sent))
			}
			mu.Lock()
			defer mu.Unlock()
			all, got.Calls, err = append(all, times...), got.Calls+calls, errors.Join(err, failure)
		})
	}
	callers.Wait()
	got.Seconds, got.CPUSeconds = time.Since(began).Seconds(), (ownCPU() - cpu).Seconds()
	slices.Sort(all)
	got.P99Millis = all[len(all)*99/100].Seconds() * 1000
	return got, err
}

func ownCPU() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
