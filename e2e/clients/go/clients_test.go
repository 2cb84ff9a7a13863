// Applications with go-redis, the job queue asynq and the lock redsync.
package clients

import (
	"context"
	"errors"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func connect(t *testing.T) *redis.Client {
	client := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Getenv("PORT"), ReadTimeout: time.Minute})
	t.Cleanup(func() { client.Close() })
	check(client.FlushAll(ctx).Err())
	return client
}

func TestRedsyncExcludesOtherGoroutines(t *testing.T) {
	client := connect(t)
	locks := redsync.New(goredis.NewPool(client))
	var group sync.WaitGroup
	for range 20 {
		group.Go(func() {
			lock := locks.NewMutex("lock", redsync.WithExpiry(time.Minute), redsync.WithTries(10000), redsync.WithRetryDelay(5*time.Millisecond))
			check(lock.Lock())
			count, _ := client.Get(ctx, "count").Int()
			must(lock.Extend())
			check(client.Set(ctx, "count", count+1, 0).Err())
			must(lock.Unlock())
		})
	}
	group.Wait()
	equal(t, must(client.Get(ctx, "count").Int()), 20)
}

func TestEntriesOfALostConsumerAreClaimed(t *testing.T) {
	client := connect(t)
	check(client.XGroupCreateMkStream(ctx, "events", "group", "$").Err())
	id := must(client.XAdd(ctx, &redis.XAddArgs{Stream: "events", MaxLen: 10, Approx: true, Values: []string{"n", "1"}}).Result())
	check(client.XReadGroup(ctx, &redis.XReadGroupArgs{Group: "group", Consumer: "lost", Streams: []string{"events", ">"}}).Err())
	claimed, _, err := client.XAutoClaim(ctx, &redis.XAutoClaimArgs{Stream: "events", Group: "group", Consumer: "new", Start: "0"}).Result()
	check(err)
	equal(t, claimed[0].ID, id)
	equal(t, must(client.XInfoStreamFull(ctx, "events", 0).Result()).Groups[0].Pending[0].DeliveryCount, 2)
	equal(t, must(client.XAck(ctx, "events", "group", id).Result()), 1)
	equal(t, must(client.XInfoConsumers(ctx, "events", "group").Result())[1].Pending, 0)
}

func TestMonitoringRepliesAreParsed(t *testing.T) {
	client := connect(t)
	equal(t, must(client.ClientInfo(ctx).Result()).LastCmd, "client|info")
	equal(t, must(client.Command(ctx).Result())["get"].ReadOnly, true)
}

func TestAsynqRetriesUniqueTasks(t *testing.T) {
	client := connect(t)
	queue := asynq.NewClientFromRedisClient(client)
	for n := range 20 {
		task := asynq.NewTask("work", []byte{byte(n)}, asynq.Unique(time.Hour), asynq.Retention(time.Hour))
		must(queue.Enqueue(task))
		_, err := queue.Enqueue(task)
		equal(t, errors.Is(err, asynq.ErrDuplicateTask), true)
	}
	const period = 20 * time.Millisecond
	server := asynq.NewServerFromRedisClient(client, asynq.Config{
		LogLevel:                 asynq.ErrorLevel,
		TaskCheckInterval:        period,
		DelayedTaskCheckInterval: period,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return 0 },
	})
	check(server.Start(asynq.HandlerFunc(func(ctx context.Context, _ *asynq.Task) error {
		if retries, _ := asynq.GetRetryCount(ctx); retries == 0 {
			return errors.New("try again")
		}
		return nil
	})))
	defer server.Shutdown()
	inspector := asynq.NewInspectorFromRedisClient(client)
	info := &asynq.QueueInfo{}
	for deadline := time.Now().Add(time.Minute); info.Completed < 20 && time.Now().Before(deadline); time.Sleep(period) {
		info = must(inspector.GetQueueInfo("default"))
	}
	equal(t, [2]int{info.Completed, info.FailedTotal}, [2]int{20, 20})
}
