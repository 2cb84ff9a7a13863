// Counts with go-redis through the Sentinel port that is its argument. See python/failover_test.py.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func connect(isReplica bool) *redis.Client {
	sentinels := []string{"127.0.0.1:" + os.Args[1]}
	options := redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: sentinels, ReplicaOnly: isReplica}
	return redis.NewFailoverClient(&options)
}

func main() {
	ctx := context.Background()
	role, err := connect(true).Do(ctx, "ROLE").Slice()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("go-redis", role[0])

	master := connect(false)
	for range time.Tick(10 * time.Millisecond) {
		if number, err := master.Incr(ctx, "go-redis").Result(); err != nil {
			log.Print(err)
		} else {
			fmt.Println("go-redis", number)
		}
	}
}
