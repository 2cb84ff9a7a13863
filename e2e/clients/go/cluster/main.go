// Counts with go-redis in the cluster whose first port is its argument. See python/cluster_test.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

const counters = 16

func main() {
	ctx := context.Background()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:" + os.Args[1]}, ReadOnly: true})
	for turn := 0; ; turn++ {
		key := fmt.Sprintf("go-redis:%d", turn%counters)
		number, err := cluster.Incr(ctx, key).Result()
		if err == nil {
			err = cluster.Get(ctx, key).Err()
		}
		if err == nil || errors.Is(err, redis.Nil) {
			fmt.Println(key, number)
		} else {
			log.Print(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
