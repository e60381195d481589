// A test for each Go library. The last argument names the one to run. See ../../libraries.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

func expect[T comparable](found, wanted T) {
	if found != wanted {
		panic(fmt.Sprintf("wrong result: %v instead of %v", found, wanted))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func lock(first, second *redis.Client) {
	mutex := func(client *redis.Client) *redsync.Mutex {
		return redsync.New(goredis.NewPool(client)).NewMutex("report", redsync.WithExpiry(time.Hour))
	}
	mine, other := mutex(first), mutex(second)
	expect(mine.Lock(), nil)
	var taken *redsync.ErrTaken
	expect(errors.As(other.TryLock(), &taken), true)
	expect(must(mine.Extend()), true)
	expect(must(mine.Unlock()), true)
	expect(other.TryLock(), nil)
}

func limit(first, second *redis.Client) {
	ctx, rate := context.Background(), redis_rate.PerHour(3)
	limiters := []*redis_rate.Limiter{redis_rate.NewLimiter(first), redis_rate.NewLimiter(second)}
	for at, allowed := range []int{1, 1, 1, 0, 0} {
		result := must(limiters[at%2].Allow(ctx, "ada", rate))
		expect(result.Allowed, allowed)
		expect(result.RetryAfter > 0, allowed == 0)
	}
	expect(limiters[0].Reset(ctx, "ada"), nil)
	expect(must(limiters[1].AllowAtMost(ctx, "ada", rate, 2)).Allowed, 2)
}

func work(first, second *redis.Client) {
	client, ran := asynq.NewClientFromRedisClient(first), make(chan string)
	must(client.Enqueue(asynq.NewTask("plain", nil), asynq.Unique(time.Hour)))
	_, err := client.Enqueue(asynq.NewTask("plain", nil), asynq.Unique(time.Hour))
	expect(errors.Is(err, asynq.ErrDuplicateTask), true)
	must(client.Enqueue(asynq.NewTask("retried", nil)))
	must(client.Enqueue(asynq.NewTask("scheduled", nil), asynq.ProcessIn(time.Second)))
	server := asynq.NewServerFromRedisClient(second, asynq.Config{
		DelayedTaskCheckInterval: 200 * time.Millisecond,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return 0 },
	})
	expect(server.Start(asynq.HandlerFunc(func(ctx context.Context, task *asynq.Task) error {
		if retries, _ := asynq.GetRetryCount(ctx); task.Type() == "retried" && retries == 0 {
			return errors.New("the first attempt fails")
		}
		ran <- task.Type()
		return nil
	})), nil)
	expect(fmt.Sprint(slices.Sorted(slices.Values([]string{<-ran, <-ran, <-ran}))), "[plain retried scheduled]")
	server.Shutdown()
	inspector := asynq.NewInspectorFromRedisClient(first)
	expect(len(must(inspector.ListActiveTasks("default")))+len(must(inspector.ListRetryTasks("default"))), 0)
	expect(must(inspector.GetQueueInfo("default")).Size, 0)
}

func connect(variable string) *redis.Client {
	return redis.NewClient(must(redis.ParseURL(os.Getenv(variable))))
}

func main() {
	cases := map[string]func(first, second *redis.Client){"redsync": lock, "redis_rate": limit, "asynq": work}
	cases[os.Args[len(os.Args)-1]](connect("URL"), connect("OTHER_URL"))
	fmt.Println("ok")
}
