package authapi_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
)

// This program serves the API from fakes in memory, and sends three requests under a limit of two.
// To serve it from a real cluster, call node.Open, which calls New.
func ExampleNew() {
	clock := authtest.NewClock(time.Now())
	cluster := authtest.NewCluster()
	cfg := authapi.Config{
		State:   cluster,
		Cluster: cluster,
		Limits:  limitstest.NewLimits(clock),
		Sealer:  authtest.NewSealer(),
		Clock:   clock.Now,
		Limit:   policy.DefaultLimits(),
	}
	cfg.Limit.Anonymous.Limit = 2
	server, err := authapi.New(cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer server.Shutdown(context.Background())

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		if err := server.Serve(listener); err != nil {
			log.Print(err)
		}
	}()

	for range 3 {
		response, err := http.Get("http://" + listener.Addr().String() + "/api/v1/health")
		if err != nil {
			log.Fatal(err)
		}
		response.Body.Close()
		fmt.Println(response.StatusCode, "remaining:", response.Header.Get("X-RateLimit-Remaining"))
	}
	// Output:
	// 200 remaining: 1
	// 200 remaining: 0
	// 429 remaining: 0
}
