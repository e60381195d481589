package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/redis/rueidis"
)

func rueidisAt(addr, secret string, body func(c rueidis.Client) error) error {
	return rueidisWith(rueidis.ClientOption{InitAddress: []string{addr}, Password: secret}, body)
}

func rueidisTLS(addr string, as login, body func(c rueidis.Client) error) error {
	return rueidisWith(rueidis.ClientOption{InitAddress: []string{addr}, Username: as.user, Password: as.secret, TLSConfig: tlsConfig()}, body)
}

// One connection: which of several takes a command is left to chance.
func rueidisWith(options rueidis.ClientOption, body func(c rueidis.Client) error) error {
	options.PipelineMultiplex = -1
	c, err := rueidis.NewClient(options)
	if err != nil {
		return err
	}
	defer c.Close()
	return body(c)
}

func rueidisDo(body func(c rueidis.Client) error) func() error {
	return func() error { return rueidisAt(endpoint, "", body) }
}

func rueidisHello() error {
	return rueidisAt(endpoint, "", func(c rueidis.Client) error {
		if err := c.Do(ctx, c.B().Set().Key(prefix+"greeting").Value("hello").Build()).Error(); err != nil {
			return err
		}
		found, err := c.Do(ctx, c.B().Get().Key(prefix+"greeting").Build()).ToString()
		return first(err, expect(found, "hello"))
	})
}

func rueidisTTL(c rueidis.Client) time.Duration {
	seconds, err := c.Do(ctx, c.B().Ttl().Key(k).Build()).AsInt64()
	if err != nil {
		return -9 * time.Second
	}
	return time.Duration(seconds) * time.Second
}

func rueidisPipeline(c rueidis.Client) error {
	var batch rueidis.Commands
	for at := range 100 {
		batch = append(batch, c.B().Set().Key(k).Value(fmt.Sprint(at)).Build(), c.B().Get().Key(k).Build())
	}
	for at, reply := range c.DoMulti(ctx, batch...) {
		found, err := reply.ToString()
		wanted := "OK"
		if at%2 == 1 {
			wanted = fmt.Sprint(at / 2)
		}
		if err := first(err, expect(found, wanted)); err != nil {
			return err
		}
	}
	return nil
}

var rueidisCases = []testCase{
	{"connect", rueidisDo(func(c rueidis.Client) error {
		found, err := c.Do(ctx, c.B().Ping().Build()).ToString()
		return first(err, expect(found, "PONG"))
	})},
	{"set", rueidisDo(func(c rueidis.Client) error {
		return c.Do(ctx, c.B().Set().Key(k).Value(allBytes()).Build()).Error()
	})},
	{"get", rueidisDo(func(c rueidis.Client) error {
		found, err := c.DoCache(ctx, c.B().Get().Key(k).Cache(), time.Hour).ToString()
		if missing := c.Do(ctx, c.B().Get().Key(nobody).Build()).Error(); !rueidis.IsRedisNil(missing) {
			return fmt.Errorf("nobody: %w", missing)
		}
		return first(err, expect(found, allBytes()))
	})},
	{"mget", rueidisDo(func(c rueidis.Client) error {
		set := c.Do(ctx, c.B().Mset().KeyValue().KeyValue(prefix+"a", "1").KeyValue(prefix+"b", "2").Build()).Error()
		found, err := c.Do(ctx, c.B().Mget().Key(prefix+"a", nobody, prefix+"b").Build()).AsStrSlice()
		return first(set, err, expect(found, []string{"1", "", "2"}))
	})},
	{"expire", rueidisDo(func(c rueidis.Client) error {
		set := c.Do(ctx, c.B().Set().Key(k).Value("v").ExSeconds(100).Build()).Error()
		before := expectBetween(rueidisTTL(c), 1, 100)
		expire := c.Do(ctx, c.B().Expire().Key(k).Seconds(1000).Build()).Error()
		after := expectBetween(rueidisTTL(c), 101, 1000)
		persist := c.Do(ctx, c.B().Persist().Key(k).Build()).Error()
		return first(set, before, expire, after, persist, expect(rueidisTTL(c), -time.Second))
	})},
	{"scan", rueidisDo(func(c rueidis.Client) error {
		for _, key := range scanKeys() {
			if err := c.Do(ctx, c.B().Set().Key(key).Value("v").Build()).Error(); err != nil {
				return err
			}
		}
		var found []string
		for cursor, begun := uint64(0), false; !begun || cursor != 0; begun = true {
			page, err := c.Do(ctx, c.B().Scan().Cursor(cursor).Match(prefix+"scan:*").Count(10).Build()).AsScanEntry()
			if err != nil {
				return err
			}
			cursor, found = page.Cursor, append(found, page.Elements...)
		}
		slices.Sort(found)
		deleted, err := c.Do(ctx, c.B().Del().Key(scanKeys()...).Build()).AsInt64()
		return first(expect(slices.Compact(found), scanKeys()), err, expect(deleted, int64(25)))
	})},
	{"pipeline", rueidisDo(rueidisPipeline)},
	{"password", func() error {
		return rueidisAt(locked, password, func(c rueidis.Client) error {
			return c.Do(ctx, c.B().Set().Key(k).Value("v").Build()).Error()
		})
	}},
	{"wrong_password", func() error {
		get := func(c rueidis.Client) error { return c.Do(ctx, c.B().Get().Key(k).Build()).Error() }
		return first(expectError(rueidisAt(locked, wrong, get), "WRONGPASS"), expectError(rueidisAt(locked, "", get), "NOAUTH"))
	}},
	{"quit", rueidisDo(func(c rueidis.Client) error {
		found, err := c.Do(ctx, c.B().Quit().Build()).ToString()
		return first(err, expect(found, "OK"))
	})},
	{"lock", rueidisDo(func(c rueidis.Client) error {
		take := func() error { return c.Do(ctx, c.B().Set().Key(k+"lock").Value("v").Nx().Build()).Error() }
		return first(take(), expect(rueidis.IsRedisNil(take()), true))
	})},
	{"counter", rueidisDo(func(c rueidis.Client) error {
		sum, err := c.Do(ctx, c.B().Incr().Key(k+"counter").Build()).AsInt64()
		return first(err, expect(sum, int64(1)))
	})},
	{"transaction", rueidisDo(func(c rueidis.Client) error {
		replies := c.DoMulti(ctx, c.B().Multi().Build(), c.B().Set().Key(k).Value("v").Build(), c.B().Exec().Build())
		results, err := replies[2].AsStrSlice()
		return first(err, expect(results, []string{"OK"}))
	})},
	{"tls_user", func() error {
		return rueidisTLS(secured, writer, func(c rueidis.Client) error {
			for _, value := range []string{"v", large()} {
				set := c.Do(ctx, c.B().Set().Key(k).Value(value).Build()).Error()
				found, err := c.Do(ctx, c.B().Get().Key(k).Build()).ToString()
				if err := first(set, err, expect(found == value, true)); err != nil {
					return err
				}
			}
			return rueidisPipeline(c)
		})
	}},
	{"tls_verification", func() error {
		return expectError(rueidisTLS(wrongHost, writer, rueidisPipeline), "certificate is valid for")
	}},
	{"tls_wrong_secret", func() error { return expectError(rueidisTLS(secured, wrongSecret, rueidisPipeline), "WRONGPASS") }},
	{"tls_no_permission", func() error {
		return rueidisTLS(secured, reader, func(c rueidis.Client) error {
			denied := c.Do(ctx, c.B().Set().Key(k+"denied").Value("v").Build()).Error()
			return first(expectError(denied, "NOPERM"), expect(rueidis.IsRedisNil(c.Do(ctx, c.B().Get().Key(k+"denied").Build()).Error()), true))
		})
	}},
}
