package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"
)

func goRedis(body func(c *redis.Client) error) func() error {
	return func() error { return goRedisAt(endpoint, "", body) }
}

func goRedisAt(addr, secret string, body func(c *redis.Client) error) error {
	return goRedisWith(&redis.Options{Addr: addr, Password: secret}, body)
}

func goRedisTLS(addr string, as login, body func(c *redis.Client) error) error {
	return goRedisWith(&redis.Options{Addr: addr, Username: as.user, Password: as.secret, TLSConfig: tlsConfig()}, body)
}

func goRedisWith(options *redis.Options, body func(c *redis.Client) error) error {
	c := redis.NewClient(options)
	defer c.Close()
	return body(c)
}

func goRedisHello() error {
	return goRedisAt(endpoint, "", func(c *redis.Client) error {
		if err := c.Set(ctx, prefix+"greeting", "hello", 0).Err(); err != nil {
			return err
		}
		found, err := c.Get(ctx, prefix+"greeting").Result()
		return first(err, expect(found, "hello"))
	})
}

func goRedisPipeline(c *redis.Client) error {
	var gets []*redis.StringCmd
	_, err := c.Pipelined(ctx, func(batch redis.Pipeliner) error {
		for at := range 100 {
			batch.Set(ctx, k, at, 0)
			gets = append(gets, batch.Get(ctx, k))
		}
		return nil
	})
	for at, get := range gets {
		err = first(err, expect(get.Val(), fmt.Sprint(at)))
	}
	return err
}

var goRedisCases = []testCase{
	{"connect", goRedis(func(c *redis.Client) error { return expect(c.Ping(ctx).Val(), "PONG") })},
	{"set", goRedis(func(c *redis.Client) error { return c.Set(ctx, k, allBytes(), 0).Err() })},
	{"get", goRedis(func(c *redis.Client) error {
		found, err := c.Get(ctx, k).Result()
		if missing := c.Get(ctx, nobody).Err(); !errors.Is(missing, redis.Nil) {
			return fmt.Errorf("nobody: %w", missing)
		}
		return first(err, expect(found, allBytes()))
	})},
	{"mget", goRedis(func(c *redis.Client) error {
		set := c.MSet(ctx, prefix+"a", 1, prefix+"b", 2).Err()
		found, err := c.MGet(ctx, prefix+"a", nobody, prefix+"b").Result()
		return first(set, err, expect(found, []any{"1", nil, "2"}))
	})},
	{"expire", goRedis(func(c *redis.Client) error {
		return first(
			c.Set(ctx, k, "v", 100e9).Err(),
			expectBetween(c.TTL(ctx, k).Val(), 1, 100),
			expect(c.Expire(ctx, k, 1000e9).Val(), true),
			expectBetween(c.TTL(ctx, k).Val(), 101, 1000),
			expect(c.Persist(ctx, k).Val(), true),
			expect(int64(c.TTL(ctx, k).Val()), int64(-1)),
		)
	})},
	{"scan", goRedis(func(c *redis.Client) error {
		for _, key := range scanKeys() {
			if err := c.Set(ctx, key, "v", 0).Err(); err != nil {
				return err
			}
		}
		var found []string
		keys := c.Scan(ctx, 0, prefix+"scan:*", 10).Iterator()
		for keys.Next(ctx) {
			found = append(found, keys.Val())
		}
		slices.Sort(found)
		return first(keys.Err(), expect(slices.Compact(found), scanKeys()), expect(c.Del(ctx, scanKeys()...).Val(), int64(25)))
	})},
	{"pipeline", goRedis(goRedisPipeline)},
	{"password", func() error {
		return goRedisAt(locked, password, func(c *redis.Client) error { return c.Set(ctx, k, "v", 0).Err() })
	}},
	{"wrong_password", func() error {
		get := func(c *redis.Client) error { return c.Get(ctx, k).Err() }
		return first(expectError(goRedisAt(locked, wrong, get), "WRONGPASS"), expectError(goRedisAt(locked, "", get), "NOAUTH"))
	}},
	// Its Quit is not implemented: the command is sent as it is.
	{"quit", goRedis(func(c *redis.Client) error { return expect(c.Do(ctx, "QUIT").Val(), "OK") })},
	{"lock", goRedis(func(c *redis.Client) error {
		taken := c.SetNX(ctx, k+"lock", "v", 100e9).Val()
		again, err := c.SetNX(ctx, k+"lock", "v", 100e9).Result()
		return first(err, expect(taken, true), expect(again, false))
	})},
	{"counter", goRedis(func(c *redis.Client) error { return expect(c.Incr(ctx, k+"counter").Val(), int64(1)) })},
	{"transaction", goRedis(func(c *redis.Client) error {
		batch := c.TxPipeline()
		batch.Set(ctx, k, "41", 0)
		sum := batch.Incr(ctx, k)
		_, err := batch.Exec(ctx)
		return first(err, expect(sum.Val(), int64(42)))
	})},
	{"tls_user", func() error {
		return goRedisTLS(secured, writer, func(c *redis.Client) error {
			for _, value := range []string{"v", large()} {
				set := c.Set(ctx, k, value, 0).Err()
				found, err := c.Get(ctx, k).Result()
				if err := first(set, err, expect(found == value, true)); err != nil {
					return err
				}
			}
			return goRedisPipeline(c)
		})
	}},
	{"tls_verification", func() error {
		return expectError(goRedisTLS(wrongHost, writer, goRedisPipeline), "certificate is valid for")
	}},
	{"tls_wrong_secret", func() error { return expectError(goRedisTLS(secured, wrongSecret, goRedisPipeline), "WRONGPASS") }},
	{"tls_no_permission", func() error {
		return goRedisTLS(secured, reader, func(c *redis.Client) error {
			denied := c.Set(ctx, k+"denied", "v", 0).Err()
			return first(expectError(denied, "NOPERM"), expect(errors.Is(c.Get(ctx, k+"denied").Err(), redis.Nil), true))
		})
	}},
}
