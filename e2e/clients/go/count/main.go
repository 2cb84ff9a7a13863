// Counts with go-redis and rueidis. See python/failover_test.py.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

var ctx = context.Background()

func connectGoRedis(mode string, addresses []string) redis.UniversalClient {
	const timeout = time.Second
	options := redis.UniversalOptions{Addrs: addresses, DialTimeout: timeout, ReadTimeout: timeout, MaxRetries: -1}
	switch mode {
	case "sentinel":
		options.MasterName = "mymaster"
		return redis.NewFailoverClient(options.Failover())
	case "cluster":
		cluster := options.Cluster()
		cluster.ClusterStateReloadInterval = 2 * time.Second
		cluster.MaxRedirects = 1
		cluster.ReadOnly = true // Optional: read from replicas.
		return redis.NewClusterClient(cluster)
	default:
		return redis.NewClient(options.Simple())
	}
}

func connectRueidis(mode string, addresses []string) (rueidis.Client, error) {
	const timeout = 2 * time.Second
	dialer := net.Dialer{Timeout: timeout, KeepAlive: time.Second}
	options := rueidis.ClientOption{InitAddress: addresses, Dialer: dialer, ConnWriteTimeout: timeout}
	switch mode {
	case "sentinel":
		options.Sentinel = rueidis.SentinelOption{MasterSet: "mymaster", Dialer: dialer, TopologyRefreshInterval: timeout}
	case "cluster":
		options.ClusterOption.ShardsRefreshInterval = timeout
	default:
		options.ForceSingleClient = true
	}
	return rueidis.NewClient(options)
}

func connectGoRedisWithDefaults(_ string, addresses []string) redis.UniversalClient {
	return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses})
}

func connectRueidisWithDefaults(_ string, addresses []string) (rueidis.Client, error) {
	sentinel := rueidis.SentinelOption{MasterSet: "mymaster"}
	return rueidis.NewClient(rueidis.ClientOption{InitAddress: addresses, Sentinel: sentinel})
}

// retry repeats work until it succeeds.
func retry(name string, work func() error) {
	for err := work(); err != nil; err = work() {
		log.Println(name, err)
		time.Sleep(50 * time.Millisecond)
	}
}

func count(name string, turn func(key string) (int64, error)) {
	for {
		for _, tag := range os.Getenv("TAGS") {
			key := fmt.Sprintf("%s/%s:{%c}", os.Args[1], name, tag)
			retry(name, func() error {
				number, err := turn(key)
				if err == nil {
					fmt.Println(key, number)
				}
				return err
			})
			time.Sleep(50 * time.Millisecond)
		}
	}
}

func countWithGoRedis(mode string, addresses []string) {
	if mode == "sentinel" {
		options := redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: addresses, ReplicaOnly: true}
		replica := redis.NewFailoverClient(&options)
		retry("go-redis", func() error {
			role, err := replica.Do(ctx, "ROLE").Slice()
			if err == nil {
				fmt.Println("go-redis", role[0])
			}
			return err
		})
		replica.Close()
	}
	connect := connectGoRedis
	if mode == "defaults" {
		connect = connectGoRedisWithDefaults
	}
	client := connect(mode, addresses)
	count("go-redis", func(key string) (int64, error) {
		if err := client.Get(ctx, key).Err(); err != nil && !errors.Is(err, redis.Nil) {
			return 0, err
		}
		return client.Incr(ctx, key).Result()
	})
}

func countWithRueidis(mode string, addresses []string) {
	connect := connectRueidis
	if mode == "defaults" {
		connect = connectRueidisWithDefaults
	}
	var client rueidis.Client
	retry("rueidis", func() (err error) {
		client, err = connect(mode, addresses)
		return err
	})
	count("rueidis", func(key string) (int64, error) {
		if err := client.Do(ctx, client.B().Get().Key(key).Build()).Error(); err != nil && !rueidis.IsRedisNil(err) {
			return 0, err
		}
		return client.Do(ctx, client.B().Incr().Key(key).Build()).AsInt64()
	})
}

func main() {
	go countWithGoRedis(os.Args[1], os.Args[2:])
	countWithRueidis(os.Args[1], os.Args[2:])
}
